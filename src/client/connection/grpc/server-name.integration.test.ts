import assert from "node:assert/strict";
import { once } from "node:events";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { connect, createServer } from "node:tls";
import { issueCertificate } from "../../../shared/node/certificates.ts";
import { expectServer } from "./tls.ts";

test("a certificate is verified against the given name or IP address, and not against the dialled one", async (t) => {
  const issuer = issueCertificate({ commonName: "CA", days: 2, isCa: true });
  const hosts = ["db.test", "127.0.0.1", "127.0.0.7", "::1"];
  const server = createServer(issueCertificate({ commonName: "server", hosts, days: 2, issuer }), (peer) => peer.end());
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  const { port } = server.address() as AddressInfo;
  const dial = async (name: string | undefined): Promise<void> => {
    const socket = connect({ host: "127.0.0.1", port, ca: issuer.cert, ...expectServer(name) });
    await once(socket.resume(), "close");
  };
  for (const name of [undefined, ...hosts]) await dial(name);
  for (const name of ["other.test", "127.0.0.8"])
    await assert.rejects(dial(name), { code: "ERR_TLS_CERT_ALTNAME_INVALID" });
});
