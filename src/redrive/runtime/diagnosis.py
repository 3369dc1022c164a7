"""The operation ``diagnose``."""

from typing import TYPE_CHECKING, cast

from redrive.access.declaration import get, operation
from redrive.domain.actor import Role
lazy from redrive.sweeps.archives.stranded_archives import find_stranded_archives
lazy from redrive.tuning.doctor.diagnosis import Diagnosis
lazy from redrive.tuning.doctor.ledger import examine_ledger, with_stranded_archives

if TYPE_CHECKING:
    from redrive.runtime.app_state import AppState


class DiagnoseMixin:
    """Adds ``diagnose`` to the application."""

    @operation(Role.VIEWER, "run the doctor", route=get("/doctor", "examine"))
    def diagnose(self, *, actor: str = "library") -> Diagnosis:
        """Search for endless retry loops and for sweep archives that will not be erased, as ``redrive doctor`` does."""
        app = cast("AppState", self)
        findings = find_stranded_archives(app.cleanup_policies.known)
        problems = ((finding.policy, finding.what, finding.hint or "") for finding in findings if finding.stops)
        return with_stranded_archives(examine_ledger(app.ledger), problems)
