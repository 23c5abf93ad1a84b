# An image of one static binary: fogfun, or an application with functions in Rust. cross/image builds it from
# a context with `binary` and `empty/`. cross/release gives its images the settings from USER on.
#
# The image has no shell and no CA certificates: with `mqtts://`, name a `caFile` in module.yaml.
FROM scratch
COPY binary /fogfun
# A new volume inherits this directory's owner and mode.
COPY --chown=10001:10001 empty /var/lib/fogfun
USER 10001:10001
WORKDIR /var/lib/fogfun
VOLUME /var/lib/fogfun
# A published port does not reach the container's loopback interface.
ENV FOGFUN_PLAYGROUND_ADDRESS=0.0.0.0
STOPSIGNAL SIGTERM
# A degraded node counts as healthy, because a restart would not help: see docs/reference/install.md.
HEALTHCHECK --interval=30s --timeout=10s --start-period=60s --retries=5 CMD ["/fogfun", "status", "--healthy", "--data", "/var/lib/fogfun"]
ENTRYPOINT ["/fogfun"]
CMD ["run", "/etc/fogfun/module.yaml", "--data", "/var/lib/fogfun"]
