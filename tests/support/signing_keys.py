"""Keys for asymmetric webhook signatures."""

from base64 import b64encode

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey


def generate_keypair() -> tuple[str, str]:
    """Return a new Ed25519 private key (``whsk_``) and its public key (``whpk_``)."""
    private = Ed25519PrivateKey.generate()
    public = private.public_key().public_bytes_raw()
    return f"whsk_{b64encode(private.private_bytes_raw()).decode()}", f"whpk_{b64encode(public).decode()}"
