# Build from the root of the checkout: docker build -f deploy/Dockerfile -t quorate:0.15.0 .
ARG NODE_IMAGE=node:26.15.1-bookworm-slim

FROM ${NODE_IMAGE} AS build
USER node
WORKDIR /home/node
COPY --chown=node:node . source
RUN cd source \
 && npm pack \
 && npm ci --omit=dev --ignore-scripts \
 && mkdir ../quorate \
 && tar -xzf quorate-*.tgz -C ../quorate --strip-components=1 \
 && mv node_modules ../quorate \
 && chmod -R a+rX,go-w ../quorate

FROM ${NODE_IMAGE}
COPY --from=build --chown=0:0 /home/node/quorate /opt/quorate
# OpenShift runs a container with an arbitrary UID, in group 0.
RUN ln -s /opt/quorate/bin/quorate /usr/local/bin/quorate \
 && install -d -o 1000 -g 0 -m 775 /var/lib/quorate
# Numeric, so that Kubernetes can verify runAsNonRoot.
USER 1000:1000
WORKDIR /var/lib/quorate
VOLUME /var/lib/quorate
EXPOSE 2379 2380
ENTRYPOINT ["quorate"]
# With --image-defaults, QUORATE_ADVERTISE_CLIENT_URLS takes precedence over the flag.
CMD ["serve", "--image-defaults", "--listen-client-urls=http://0.0.0.0:2379", "--advertise-client-urls=http://127.0.0.1:2379"]
