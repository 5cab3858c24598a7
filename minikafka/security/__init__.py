"""TLS and SASL authentication.  README.md beside this file has the settings and the reading order."""
