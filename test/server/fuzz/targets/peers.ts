import { QuorateError } from "../../../../src/errors.ts";
import { decodeDescription, encodeDescription } from "../../../../src/server/member/cluster-description.ts";
import { crc32 } from "../../../../src/server/peers/checksum.ts";
import { FRAME_HEADER_BYTES, FrameReader, frameHeader, PING } from "../../../../src/server/peers/frame.ts";
import * as handshake from "../../../../src/server/peers/handshake.ts";
import { FrameKind, type Transport } from "../../../../src/server/peers/transport.ts";
import { encodeBatch } from "../../../../src/server/replica/batch.ts";
import { decodeForward, encodeForwardHeader } from "../../../../src/server/replica/forward-frame.ts";
import { Operation, PeerRpc } from "../../../../src/server/replica/peer-rpc.ts";
import {
  AckState,
  decodeAck,
  decodeChunk,
  encodeAck,
  encodeChunk,
} from "../../../../src/server/replica/snapshot-frames.ts";
import { ManualClock } from "../../../../src/shared/grpc/testing/manual-clock.ts";
import { chunks, concat, damage, type Parser, type Target } from "../target.ts";
import { ENGINE_MESSAGES } from "./engine-messages.ts";
import { MEMBER, MEMBERSHIP } from "./samples.ts";

const MAX_FRAME_BYTES = 4096;
const LOCAL = { clusterId: 9n, memberId: 1n, nonce: 5n };
const BATCH = { proposer: 2n, boot: 1, sequence: 1 };
const content = Uint8Array.of(1, 2, 3);

/** Input layout: read size (1 byte), `damage()` position (1 byte), then the bytes received from the peer. */
const frames: Parser = {
  name: "frames",
  seeds: () => [
    concat(
      [9, 0],
      frameHeader(FrameKind.engine, 0, 0, [content], content.length, crc32),
      content,
      frameHeader(PING, 0, 1, [], 0, crc32),
    ),
  ],
  parse(input) {
    const bytes = input.subarray(2);
    for (let at = 0; at + FRAME_HEADER_BYTES <= bytes.length;) {
      const end = at + FRAME_HEADER_BYTES + bytes.readUInt32LE(at);
      bytes.writeUInt32LE(
        crc32(bytes.subarray(at + FRAME_HEADER_BYTES, end), crc32(bytes.subarray(at, at + 16), 0)),
        at + 16,
      );
      at = end;
    }
    damage(bytes, input[1]);
    let delivered = 0;
    const reader = new FrameReader(MAX_FRAME_BYTES, crc32, () => delivered++);
    return chunks(bytes, input[0]).every((chunk) => reader.push(chunk) === null) && delivered > 0;
  },
};

/** Input layout: read size (1 byte), `damage()` position (1 byte), then the bytes received from the peer. */
const greeting: Parser = {
  name: "handshake",
  seeds() {
    const hello = { oldestVersion: 1, newestVersion: 1, clusterId: 9n, from: 2n, to: 1n, nonce: 6n };
    return [
      handshake.encodeHello(hello, crc32),
      handshake.encodeHello({ ...hello, addresses: [{ host: "a", port: 1 }], bootstrapId: 4n }, crc32),
      handshake.encodeHandshakeResponse(handshake.respondToHello(hello, LOCAL), crc32),
    ].map((bytes) => concat([0, 0], bytes));
  },
  parse(input) {
    const bytes = input.subarray(2);
    const end = 10 + (bytes[8] ?? 0);
    if (end + 4 <= bytes.length) bytes.writeUInt32LE(crc32(bytes.subarray(0, end), 0), end);
    damage(bytes, input[1]);
    const reader = new handshake.HandshakeReader(crc32);
    for (const chunk of chunks(bytes, input[0])) {
      const progress = reader.push(chunk);
      if (progress.type === "foreign") break;
      if (progress.type === "incomplete") continue;
      const hello = handshake.decodeHello(progress.body);
      const response = handshake.decodeHandshakeResponse(progress.body);
      if (hello !== null) handshake.respondToHello(hello, LOCAL);
      if (response !== null) handshake.validateResponse(response, LOCAL, 1n);
      return hello ?? response;
    }
    return null;
  },
};

function requests(sent: Uint8Array[]): PeerRpc {
  const transport: Pick<Transport, "send" | "flush"> = {
    send: (_to, _group, _kind, pieces) => sent.push(...pieces) > 0,
    flush: () => undefined,
  };
  return new PeerRpc(
    { environment: { clock: new ManualClock() }, transport: transport as Transport, group: 0 },
    new Map(),
  );
}

const response: Parser = {
  name: "leader's response",
  seeds() {
    // An encoded `renewLease` request has the same layout as a successful response, so it can serve as a seed.
    const sent: Uint8Array[] = [];
    void requests(sent).call(2n, Operation.renewLease, { code: "X", status: 5, message: { toString: 1 } }, 1);
    return sent;
  },
  parse(input) {
    const follower = requests([]);
    const outcome = follower.call(2n, Operation.renewLease, null, 1);
    follower.handleResponse(2n, input);
    follower.stop();
    return outcome;
  },
  declares: (error) => error instanceof QuorateError,
};

export const target: Target = {
  sources: [
    "src/server/peers/{frame,handshake,address-list}.ts",
    "src/server/consensus/{bytes,membership,parts/entry-codec,*/messages,paxos/codec}.ts",
    "src/server/replica/{batch,requests,snapshot-frames}.ts",
    "src/server/member/cluster-description.ts",
  ],
  maxInputBytes: 192,
  parsers: [
    frames,
    greeting,
    ...ENGINE_MESSAGES,
    response,
    {
      name: "forwarded batch",
      seeds: () => [concat(encodeForwardHeader(1, BATCH), encodeBatch(BATCH, [content, content]))],
      parse: decodeForward,
    },
    {
      name: "snapshot chunk",
      seeds: () => [
        concat(...encodeChunk({ meta: { index: 4, epoch: 2, membership: MEMBERSHIP }, size: 9, offset: 0, content })),
      ],
      parse: decodeChunk,
    },
    {
      name: "snapshot acknowledgement",
      seeds: () => [encodeAck({ index: 4, epoch: 2, offset: 3, state: AckState.more })],
      parse: decodeAck,
    },
    {
      name: "cluster description",
      seeds: () => [encodeDescription({ clusterId: 9n, engine: "raft", members: [MEMBER], removed: [3n] })],
      parse: decodeDescription,
    },
  ],
};
