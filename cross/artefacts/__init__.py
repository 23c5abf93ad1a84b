"""Packs the binaries of cross/build into the files of a release. Needs Python 3.11.

Each architecture has one binary, which all channels share. An artefact depends only on that binary and the
sources: the clock, the user, the umask and the builder's directories have no influence.
"""

import sys

if sys.version_info < (3, 11):
    sys.exit("Building FogFun needs Python 3.11 or newer")
