/** Encrypted connections between members, with real certificates. */
import assert from "node:assert/strict";
import { copyFile, mkdtemp, rm } from "node:fs/promises";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, suite, test } from "node:test";
import type { Connection, Listener, Logger } from "../../src/environment.ts";
import { type CertificateFiles, Encryption } from "../../src/shared/node/encryption.ts";
import { networkWith, nodeNetwork } from "../../src/shared/node/network.ts";
import { Authority } from "../e2e/certificates.ts";
import { eventually } from "../support/eventually.ts";

const PATIENCE_MS = 20_000;
const SOON = { withinMs: 5_000 };

suite("encrypted connections between members", { timeout: 120_000 }, () => {
  let authority: Authority;
  let others: Authority;
  const undo: (() => unknown)[] = [];

  before(async () => {
    authority = await Authority.found();
    others = await Authority.found();
  });
  after(async () => {
    for (const step of undo.reverse()) await step();
    await authority[Symbol.asyncDispose]();
    await others[Symbol.asyncDispose]();
  });

  async function files(by: Authority, name: string, hosts?: string): Promise<CertificateFiles> {
    const { cert, key } = await by.sign(name, hosts);
    return { certFile: cert, keyFile: key, trustedCaFile: by.cacert };
  }

  function encryption(paths: CertificateFiles, said: string[] = [], handshakeMs = 10_000): Encryption {
    const say = (_fields: unknown, message: string): void => void said.push(message);
    const logger: Logger = { debug: say, info: say, warn: say, error: say };
    const made = new Encryption(paths, { logger, side: "peer", pollIntervalMs: 20, handshakeMs });
    undo.push(() => made[Symbol.dispose]());
    return made;
  }

  /** Answers with what it gets. */
  async function echo(by: Encryption): Promise<Listener> {
    const listener = await networkWith(by).listen({ host: "127.0.0.1", port: 0 }, (connection) => {
      connection.onData((chunk) => connection.write([chunk]));
    });
    undo.push(() => listener.close());
    return listener;
  }

  /** Null: it was closed first. */
  function answerOn(connection: Connection): Promise<string | null> {
    return new Promise((resolve) => {
      connection.onClose(() => resolve(null));
      connection.onData((chunk) => {
        resolve(Buffer.from(chunk).toString());
        connection.destroy();
      });
      connection.write([Buffer.from("hello")]);
    });
  }

  test("members of one authority talk; others, and who does not encrypt, are turned away and told why", async () => {
    const said: string[] = [];
    const { address } = await echo(encryption(await files(authority, "a"), said));
    const member = networkWith(encryption(await files(authority, "b")));
    assert.equal(await answerOn(await member.connect(address, PATIENCE_MS)), "hello");

    const stranger = networkWith(encryption(await files(others, "c")));
    await assert.rejects(stranger.connect(address, PATIENCE_MS), /unable to verify|self-signed|certificate/);
    assert.equal(await answerOn(await nodeNetwork.connect(address, PATIENCE_MS)), null);
    assert.deepEqual(said, [
      "rejected connection on peer endpoint because the TLS handshake failed: the remote side does not use TLS (127.0.0.1)",
    ]);

    // It trusts the member, which does not trust it.
    const { certFile, keyFile } = await files(others, "d");
    const impostor = networkWith(encryption({ certFile, keyFile, trustedCaFile: authority.cacert }));
    assert.equal(await impostor.connect(address, PATIENCE_MS).then(answerOn, () => null), null);
  });

  test("a member is believed only at an address that its certificate is for", async () => {
    const { address } = await echo(encryption(await files(authority, "e", "IP:127.0.0.2")));
    const member = networkWith(encryption(await files(authority, "f")));
    await assert.rejects(member.connect(address, PATIENCE_MS), /127\.0\.0\.1 is not in the cert's list/);
  });

  test("new certificates are used without a restart, and only when they are whole", async () => {
    const folder = await mkdtemp(join(tmpdir(), "quorate-renewed-"));
    undo.push(() => rm(folder, { recursive: true }));
    const [former, renewed] = [await files(authority, "g"), await files(others, "h")];
    const paths = { certFile: join(folder, "cert"), keyFile: join(folder, "key"), trustedCaFile: join(folder, "ca") };
    const copy = async (from: CertificateFiles, ...names: readonly (keyof typeof paths)[]): Promise<void> => {
      for (const name of names) await copyFile(from[name] ?? "", paths[name]);
    };
    await copy(former, "certFile", "keyFile", "trustedCaFile");
    const said: string[] = [];
    const { address } = await echo(encryption(paths, said));
    const [old, fresh] = [networkWith(encryption(former)), networkWith(encryption(renewed))];

    await copy(renewed, "certFile");
    await eventually(
      "the half is refused",
      () => assert.match(said.join("\n"), /cannot load the new certificates .* keeping the previous ones/),
      SOON,
    );
    assert.equal(await answerOn(await old.connect(address, PATIENCE_MS)), "hello");
    await copy(renewed, "keyFile", "trustedCaFile");
    await eventually(
      "the new ones are shown",
      async () => {
        assert.equal(await answerOn(await fresh.connect(address, PATIENCE_MS)), "hello");
      },
      SOON,
    );
    await assert.rejects(old.connect(address, PATIENCE_MS));
  });

  test("who never begins to encrypt keeps no connection", async () => {
    const { address } = await echo(encryption(await files(authority, "l"), [], 100));
    assert.equal(await new Promise((resolve) => connect(address).resume().once("close", resolve)), false);
  });

  test("closing ends connections that are still being encrypted", async () => {
    const listener = await echo(encryption(await files(authority, "i")));
    const silent = connect(listener.address.port, listener.address.host);
    const closed = new Promise((resolve) => silent.once("close", resolve));
    silent.resume();
    await new Promise((resolve) => silent.once("connect", resolve));
    await listener.close();
    await closed;
  });

  test("files that cannot be used are named", async () => {
    const [one, two] = [await files(authority, "j"), await files(authority, "k")];
    const refused = (paths: Partial<CertificateFiles>, message: RegExp): void => {
      assert.throws(() => encryption({ ...one, ...paths }), { code: "CONFIG", message });
    };
    refused({ certFile: "/nowhere.pem" }, /^\/nowhere\.pem cannot be read: ENOENT/);
    refused({ trustedCaFile: import.meta.filename }, /encryption\.test\.ts is not a PEM file/);
    refused({ keyFile: two.keyFile }, /cannot be used together: .*key values mismatch/);
  });
});
