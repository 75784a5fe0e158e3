/**
 * The cluster query asks an address which cluster it belongs to and who the members are. It requires no membership, so
 * a member that is joining or has an empty data directory can send it before it has an identity.
 *
 *     request   a hello from member 0 (handshake.ts)
 *     response  { handshake response with code `clusterInfo`, u32 length, description, u32 crc of the description }
 *
 * The description is opaque to this module.
 */
import type { Address, Connection, Environment } from "../../environment.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { addressText } from "../../shared/wire/urls.ts";
import { type Checksum, crc32 } from "./checksum.ts";
import {
  decodeHandshakeResponse,
  encodeHello,
  HandshakeCode,
  HandshakeReader,
  type Hello,
  PROTOCOL_VERSION,
} from "./handshake.ts";

/** Maximum size of a cluster description. */
export const MAX_DESCRIPTION_BYTES: number = 1 << 20;
const LENGTH_BYTES = 4;
const CRC_BYTES = 4;

export function isClusterQuery(hello: Hello): boolean {
  return hello.from === 0n;
}

/** Encodes the cluster description that follows the handshake response. */
export function encodeClusterDescription(description: Uint8Array, checksum: Checksum): Uint8Array {
  const bytes = new Uint8Array(LENGTH_BYTES + description.length + CRC_BYTES);
  const view = new DataView(bytes.buffer);
  view.setUint32(0, description.length, true);
  bytes.set(description, LENGTH_BYTES);
  view.setUint32(LENGTH_BYTES + description.length, checksum(description, 0), true);
  return bytes;
}

/**
 * Returns the cluster description of the member at `address`.
 * @throws QuorateError INQUIRY if the response times out or is invalid, or the connection closes first; the errors of
 * `Network.connect`
 */
export async function queryCluster(
  { network, clock, random }: Pick<Environment, "network" | "clock" | "random">,
  address: Address,
  timeoutMs: number,
  checksum: Checksum = crc32,
): Promise<Uint8Array> {
  const target = addressText(address);
  const connection = await network.connect(address, timeoutMs);
  return await new Promise<Uint8Array>((resolve, reject) => {
    const fail = (problem: string): void => {
      timer.cancel();
      connection.destroy();
      reject(
        new QuorateError(
          "INQUIRY",
          GrpcStatus.unavailable,
          `cannot get cluster information from ${target}: ${problem}`,
        ),
      );
    };
    const timer = clock.after(timeoutMs, () => fail(`no response within ${timeoutMs} ms`));
    connection.onClose((reason) => fail(reason?.message ?? "it closed the connection"));
    readDescription(connection, checksum, fail, (description) => {
      timer.cancel();
      connection.destroy();
      resolve(description);
    });
    const hello = {
      oldestVersion: PROTOCOL_VERSION.oldest,
      newestVersion: PROTOCOL_VERSION.newest,
      clusterId: 0n,
      from: 0n,
      to: 0n,
      nonce: random.uint64(),
    };
    connection.write([encodeHello(hello, checksum)]);
  });
}

function readDescription(
  connection: Connection,
  checksum: Checksum,
  fail: (problem: string) => void,
  done: (description: Uint8Array) => void,
): void {
  const handshakeReader = new HandshakeReader(checksum);
  let buffered: Uint8Array | null = null;
  connection.onData((chunk) => {
    let newBytes = chunk;
    if (buffered === null) {
      const progress = handshakeReader.push(chunk);
      if (progress.type === "incomplete") return;
      if (progress.type === "foreign") return fail(progress.problem);
      const response = decodeHandshakeResponse(progress.body);
      if (response?.code !== HandshakeCode.clusterInfo) return fail(response?.reason ?? "its response is too short");
      buffered = new Uint8Array(0);
      newBytes = progress.rest;
    }
    const bytes = new Uint8Array(buffered.length + newBytes.length);
    bytes.set(buffered);
    bytes.set(newBytes, buffered.length);
    buffered = bytes;
    if (bytes.length < LENGTH_BYTES) return;
    const view = new DataView(bytes.buffer);
    const length = view.getUint32(0, true);
    if (length > MAX_DESCRIPTION_BYTES) return fail(`its cluster description has an invalid length of ${length} bytes`);
    if (bytes.length < LENGTH_BYTES + length + CRC_BYTES) return;
    const description = bytes.subarray(LENGTH_BYTES, LENGTH_BYTES + length);
    if (checksum(description, 0) !== view.getUint32(LENGTH_BYTES + length, true))
      return fail("its cluster description is damaged");
    done(description);
  });
}
