# A Linux in which to build, try and deploy FogFun from macOS or Windows: docs/reference/install.md.
# This file is untried.
FROM rust:1.100-bookworm
RUN apt-get update && apt-get install -y --no-install-recommends \
    binutils libc6-arm64-cross libc6-armhf-cross mosquitto mosquitto-clients openssh-client python3-pip python3-venv
# The mounted clone may belong to another user.
RUN git config --system --add safe.directory '*'
WORKDIR /fogfun
