/**
 * A certificate revocation list (RFC 5280 §5) in a DER or PEM file. As in etcd, the file is trusted configuration: only
 * its serial numbers count, not its signature or dates. They are read directly, without building an ASN.1 tree, because
 * a large list is reloaded on the member's event loop.
 */
import { createReadStream } from "node:fs";
import { stat } from "node:fs/promises";
import { hasKeyText, hideKeyText } from "../arguments/secret-text.ts";
import { nodeClock } from "./clock.ts";
import { children, elements, INTEGER, MalformedDer, SEQUENCE } from "./der.ts";
import { readBytes } from "./text-reader.ts";

const LIMIT = { maxBytes: 16 * 1024 * 1024, remedy: "remove expired certificates from the CRL" };
/** How long a caller waits for the file. On a stalled disk, the result of the last reload stays in force. */
const RELOAD_WAIT_MS = 1_000;
const PEM_BLOCK = /-----BEGIN X509 CRL-----([^-]*)/g;
const TIMES: readonly (number | undefined)[] = [0x17, 0x18];

export class RevocationList {
  readonly #path: string;
  #version = "";
  #serials: ReadonlySet<string> = new Set();
  #unusable: string | null;
  /** Set while a reload is in progress. Resolves when it ends or is overdue. */
  #reloading: Promise<void> | null = null;

  constructor(path: string) {
    this.#path = path;
    this.#unusable = this.#describe("the disk does not respond");
  }

  /**
   * Returns the reason for rejecting certificates with these hexadecimal serial numbers, or null if they are accepted.
   * If the file is unusable, all certificates are rejected.
   */
  async problem(serials: readonly string[]): Promise<string | null> {
    await this.refresh();
    return this.#unusable ?? this.revocation(serials);
  }

  /** Reloads the file if it has changed. Never rejects. */
  refresh(): Promise<void> {
    this.#reloading ??= new Promise((resolve) => {
      const timer = nodeClock.after(RELOAD_WAIT_MS, resolve);
      void this.#reload().then(() => {
        timer.cancel();
        this.#reloading = null;
        resolve();
      });
    });
    return this.#reloading;
  }

  /** Like `problem`, but checks against the last list that was loaded successfully. */
  revocation(serials: readonly string[]): string | null {
    const revoked = serials.map(normalized).find((serial) => this.#serials.has(serial));
    return revoked === undefined ? null : `certificate serial ${revoked} is revoked in ${this.#path}`;
  }

  async #reload(): Promise<void> {
    try {
      await this.#load();
      this.#unusable = null;
    } catch (error) {
      this.#unusable = this.#describe(
        error instanceof MalformedDer ? "it is not a complete CRL in DER or PEM format" : (error as Error).message,
      );
    }
  }

  #describe(why: string): string {
    return `cannot load the CRL ${hideKeyText(this.#path)}: ${hasKeyText(why) ? "give the path of a file" : why}; all certificates are rejected until it is replaced`;
  }

  async #load(): Promise<void> {
    const { ino, size, ctimeNs } = await stat(this.#path, { bigint: true });
    const version = `${ino} ${size} ${ctimeNs}`;
    if (version === this.#version) return;
    const bytes = await readBytes(createReadStream(this.#path), this.#path, LIMIT);
    const blocks = [...bytes.toString("latin1").matchAll(PEM_BLOCK)].map(([, text = ""]) =>
      Buffer.from(text, "base64"),
    );
    this.#serials = new Set((blocks.length === 0 ? [bytes] : blocks).flatMap(revokedSerials));
    this.#version = version;
  }
}

function revokedSerials(der: Buffer): string[] {
  const [list] = elements(der);
  const [signed] = children(list);
  // [version] signature issuer thisUpdate [nextUpdate] [revokedCertificates] [extensions]
  const fields = [...children(signed)];
  const thisUpdate = fields[0]?.tag === INTEGER ? 3 : 2;
  if (!TIMES.includes(fields[thisUpdate]?.tag)) throw new MalformedDer();
  const entries = fields.slice(thisUpdate).find(({ tag }) => tag === SEQUENCE);
  if (entries === undefined) return [];
  return Array.from(children(entries), (entry) => {
    const [serial] = children(entry);
    if (serial?.tag !== INTEGER || serial.content.length === 0) throw new MalformedDer();
    return BigInt.asIntN(8 * serial.content.length, BigInt(`0x${serial.content.toString("hex")}`)).toString(16);
  });
}

function normalized(serial: string): string {
  return serial.toLowerCase().replace(/^(-?)0+(?=.)/, "$1");
}
