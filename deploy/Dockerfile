# Contains only the static manykv binary, and runs it without privileges.
#
#   make image        # as manykv:latest; make images: an archive for amd64 and arm64
#
# Set MANYKV_… variables and mount the certificates at /certs. The node listens on IPv4 and IPv6,
# whichever exist. The binary knows the public CAs, and adds the .crt files in /usr/local/share/ca-certificates.
FROM scratch
COPY --chown=65532:65532 data /data
COPY manykv /manykv
USER 65532:65532
VOLUME /data
# Where huge pages are always on, the kernel would otherwise refill memory that Go's heap has released.
ENV GODEBUG=disablethp=1
ENV MANYKV_DATA_DIR=/data \
    MANYKV_LISTEN=:7400 \
    MANYKV_HTTP=:9400 \
    MANYKV_CA_FILE=/certs/ca.crt \
    MANYKV_GOSSIP_KEY_FILE=/certs/gossip.key \
    MANYKV_CERT_FILE=/certs/node.crt \
    MANYKV_KEY_FILE=/certs/node.key
EXPOSE 7400/tcp 7400/udp 9400/tcp
HEALTHCHECK --interval=5s --timeout=5s --start-period=30s CMD ["/manykv", "health"]
STOPSIGNAL SIGTERM
ENTRYPOINT ["/manykv"]
CMD ["server"]
