"""A certificate authority that issues the listener's certificate, with an RSA key as Tasmota needs it."""

import ssl

NEW_CERTIFICATE = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", 2]


def tls_key(port):
    """Returns the listener's key `tls` for the files that an `Authority` issues."""
    return f"tls: {{port: {port}, certificateFile: server.pem, keyFile: server.key}}"


class Authority:
    def __init__(self, bed, host="localhost"):
        self.bed = bed
        self.host = host
        self.file = bed.directory / "authority.pem"
        files = ["-keyout", "authority.key", "-out", self.file]
        usage = ["-addext", "keyUsage=critical,keyCertSign"]
        bed.run(*NEW_CERTIFICATE, "-subj", "/CN=authority", *files, *usage).check_returncode()
        self.issue()

    def issue(self):
        """Writes a new key and certificate over the old ones. `issued` is that certificate in DER."""
        options = ["-subj", f"/CN={self.host}", "-CA", self.file, "-CAkey", "authority.key"]
        options += ["-addext", f"subjectAltName=DNS:{self.host},IP:127.0.0.1"]
        options += ["-addext", "basicConstraints=critical,CA:FALSE"]
        options += ["-keyout", "server.key", "-out", "server.pem"]
        self.bed.run(*NEW_CERTIFICATE, *options).check_returncode()
        self.issued = ssl.PEM_cert_to_DER_cert((self.bed.directory / "server.pem").read_text())

    def context(self, version=ssl.TLSVersion.TLSv1_3):
        context = ssl.create_default_context(cafile=self.file)
        context.minimum_version = version
        context.maximum_version = version
        return context
