# docker build -t app .
# docker run -d --restart always -e BROKER=HOST -v example-data:/var/lib/fogfun app
#
# .dockerignore keeps secret files out of the image. Mount each one: -v "$PWD/NAME:/etc/fogfun/NAME:ro"
# FOGFUN is a release's fogfun-*.oci.tar: see docs/reference/install.md in FogFun's repository.
ARG FOGFUN=fogfun:latest
# Later images of Node.js do not exist for a board with a 32-bit system.
ARG BASE=node:22-slim
FROM $FOGFUN AS fogfun
FROM $BASE
COPY --from=fogfun /fogfun /fogfun
WORKDIR /etc/fogfun
COPY package*.json ./
RUN npm install --omit=dev --no-audit --no-fund && install -d -o 10001 -g 10001 /var/lib/fogfun
COPY --chown=10001:10001 . ./
USER 10001:10001
VOLUME /var/lib/fogfun
ENV FOGFUN_PLAYGROUND_ADDRESS=0.0.0.0
HEALTHCHECK --start-period=60s --retries=5 CMD ["/fogfun", "status", "--healthy", "--data", "/var/lib/fogfun"]
ENTRYPOINT ["/fogfun"]
CMD ["run", "/etc/fogfun/module.yaml", "--data", "/var/lib/fogfun"]
