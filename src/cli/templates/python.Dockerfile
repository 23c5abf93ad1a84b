# docker build -t app .
# docker run -d --restart always -e BROKER=HOST -v example-data:/var/lib/fogfun app
#
# .dockerignore keeps secret files out of the image. Mount each one: -v "$PWD/NAME:/etc/fogfun/NAME:ro"
# The base is a release's fogfun-python-*.oci.tar: see docs/reference/install.md in FogFun's repository.
ARG BASE=fogfun-python:latest
FROM $BASE
USER root
COPY requirements.txt /etc/fogfun/
# The import and compileall write the bytecode now, because the node's user cannot write it later.
RUN pip install --no-cache-dir -r /etc/fogfun/requirements.txt && python3 -c "import fogfun"
COPY --chown=10001:10001 . /etc/fogfun/
RUN python3 -m compileall -q /etc/fogfun || true
USER 10001:10001
