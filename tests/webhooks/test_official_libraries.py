"""Both official libraries of Standard Webhooks verify what redrive signs."""

import json
import subprocess
import time
from datetime import UTC, datetime
from pathlib import Path

import pytest
import standardwebhooks
from tests.support.services.needs import required
from tests.support.signing_keys import generate_keypair
from tests.support.waiting import DEADLINE_S

from redrive.webhooks.signing import SignatureInvalid, Signer, generate_secret, verify

ROOT = Path(__file__).resolve().parents[2]
PACKAGE = {"private": True, "dependencies": {"standardwebhooks": "1.4.2"}}
ENDPOINT, ID, BODY = "dst_7gyxqycwp4ts0w4r45pg89tepj", "dlv_4cxkem45m3btz4qdqf615vzb1p", '{"order":"Ä-1"}'.encode()
SCRIPT = """
const { Webhook, WebhookAsymmetric } = require("standardwebhooks");
const { secret, key, endpoint, headers, body } = JSON.parse(require("fs").readFileSync(0, "utf8"));
new Webhook(secret).verify(body, headers);
new WebhookAsymmetric(endpoint, [key]).verify(body, headers);
console.log("verified");
"""


@pytest.fixture(scope="module")
def node_modules() -> Path:
    """The library from the npm registry, in a folder that later runs find again."""
    folder = ROOT / "build" / f"standardwebhooks-{PACKAGE['dependencies']['standardwebhooks']}"  # type: ignore[index]
    if not (folder / "node_modules" / "standardwebhooks").is_dir():
        folder.mkdir(parents=True, exist_ok=True)
        (folder / "package.json").write_text(json.dumps(PACKAGE))
        command = [str(required("npm")), "install", "--no-audit", "--no-fund", "--ignore-scripts", "--no-package-lock"]
        subprocess.run(command, cwd=folder, check=True, capture_output=True, timeout=180)
    return folder


@pytest.mark.slow
@pytest.mark.promise("signing-official")
def test_standard_webhooks_libraries_verify_symmetric_and_asymmetric_signatures(node_modules: Path) -> None:
    secret, (private, public) = generate_secret(), generate_keypair()
    now = int(time.time())
    headers = {
        "webhook-id": ID,
        "webhook-timestamp": str(now),
        "webhook-signature": Signer([secret, private], ENDPOINT).sign(ID, now, BODY),
    }
    assert standardwebhooks.Webhook(secret).verify(BODY, headers) == {"order": "Ä-1"}
    assert standardwebhooks.WebhookAsymmetric(ENDPOINT, [public]).verify(BODY, headers) == {"order": "Ä-1"}
    script_input = {"secret": secret, "key": public, "endpoint": ENDPOINT, "headers": headers, "body": BODY.decode()}
    process = subprocess.run(
        [str(required("Node.js")), "-e", SCRIPT],
        cwd=node_modules,
        input=json.dumps(script_input),
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
        check=False,
    )
    assert (process.stdout, process.returncode) == ("verified\n", 0), process.stderr


@pytest.mark.slow
@pytest.mark.promise("signing-official")
def test_standard_webhooks_asymmetric_signature_verifies_only_for_its_endpoint() -> None:
    private, public = generate_keypair()
    at = datetime.now(UTC)
    signer = standardwebhooks.WebhookAsymmetricSigner(private)
    headers = {
        "webhook-id": ID,
        "webhook-timestamp": str(int(at.timestamp())),
        "webhook-signature": signer.sign(ENDPOINT, ID, at, BODY),
    }
    verify(public, headers, BODY, now=at.timestamp(), endpoint_id=ENDPOINT)
    for endpoint in ("dst_other", None):
        with pytest.raises(SignatureInvalid):
            verify(public, headers, BODY, now=at.timestamp(), endpoint_id=endpoint)
