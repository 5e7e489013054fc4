# Built by deploy/build. Each image contains one static binary from bin/, and no operating system.
# For a service that is a program, copy /pbftd into an image that can run it: see "A program" in deploy/README.md.
FROM scratch AS pbftd
COPY bin/pbftd /pbftd
# A replica's home is mounted at /home; it must belong to this user (or run with --user).
USER 10001:10001
ENV PBFT_HOME=/home PBFT_LOG_FORMAT=json
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=5s --timeout=5s --start-period=60s CMD ["/pbftd", "healthcheck"]
ENTRYPOINT ["/pbftd"]
CMD ["start"]

FROM scratch AS pbft-gateway
COPY bin/pbft-gateway /pbft-gateway
USER 10001:10001
# The image has no /tmp, and the gateway sorts a snapshot in a temporary file.
ENV PBFT_HOME=/home TMPDIR=/home
ENTRYPOINT ["/pbft-gateway"]

FROM scratch AS pbft
COPY bin/pbft /pbft
# For backups to S3.
COPY bin/ca-certificates.crt /etc/ssl/certs/
USER 10001:10001
# The image has no /tmp, and the gateway sorts a snapshot in a temporary file.
ENV PBFT_HOME=/home TMPDIR=/home
ENTRYPOINT ["/pbft"]
