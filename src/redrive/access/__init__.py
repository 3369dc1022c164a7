"""Access control for every interface: authentication, the declarations of operations, and the audit log."""
