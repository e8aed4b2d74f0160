"""A fake of cert-manager's controller for self-signed Issuers, after its documentation of Certificates and of that issuer."""

import base64
from contextlib import AbstractContextManager
from datetime import UTC, datetime, timedelta

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import rsa

from vgpu_simulator.cluster.api import Object
from vgpu_simulator.cluster.kubernetes import Cluster
from vgpu_testkit.cluster import crds


def custom_resources(cluster: Cluster) -> AbstractContextManager[None]:
    """In the block, the API server stores Certificates and Issuers."""
    return crds.custom_resources(cluster, "cert-manager.io", "Certificate", "Issuer")


def issue(cluster: Cluster, namespace: str, name: str) -> bytes:
    """Issues or renews a Certificate with a new key, and writes its Secret. Returns the certificate in PEM."""
    resources = f"/apis/cert-manager.io/v1/namespaces/{namespace}"
    spec = cluster.api.get(f"{resources}/certificates/{name}")["spec"]
    assert cluster.api.get(f"{resources}/issuers/{spec['issuerRef']['name']}")["spec"] == {"selfSigned": {}}
    certificate, key = _self_signed(spec)
    files = {"tls.crt": certificate, "tls.key": key, "ca.crt": certificate}
    data = {file: base64.b64encode(content).decode() for file, content in files.items()}
    secrets = f"/api/v1/namespaces/{namespace}/secrets"
    if cluster.api.exists(f"{secrets}/{spec['secretName']}"):
        cluster.api.patch(f"{secrets}/{spec['secretName']}", {"data": data})
    else:
        cluster.api.create(secrets, {"metadata": {"name": spec["secretName"]}, "type": "kubernetes.io/tls", "data": data})
    return certificate


def _self_signed(spec: Object) -> tuple[bytes, bytes]:
    """With cert-manager's defaults: RSA 2048 in PKCS #1, 90 days, not a CA."""
    key, now = rsa.generate_private_key(public_exponent=65537, key_size=2048), datetime.now(UTC)
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, spec["commonName"])] if "commonName" in spec else [])
    certificate = (
        x509.CertificateBuilder(subject, subject, key.public_key(), x509.random_serial_number())
        .not_valid_before(now)
        .not_valid_after(now + timedelta(days=90))
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(
            x509.SubjectAlternativeName([x509.DNSName(dns_name) for dns_name in spec["dnsNames"]]), critical=not subject
        )
        .sign(key, hashes.SHA256())
    )
    pem, pkcs1 = serialization.Encoding.PEM, serialization.PrivateFormat.TraditionalOpenSSL
    return certificate.public_bytes(pem), key.private_bytes(pem, pkcs1, serialization.NoEncryption())
