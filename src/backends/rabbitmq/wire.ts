/**
 * Gives access to a message's properties as they are encoded on the wire. Decoding and encoding them with amqplib would
 * change the types of numbers, round 64-bit integers, corrupt strings that are not UTF-8, and fail above 64 KiB.
 *
 * This uses members that amqplib does not document. If they are missing, copies are made from the decoded properties.
 */
import type { ChannelModel, Message } from "amqplib";

const ENCODED = Symbol("encoded properties");
const HEADER_FRAME = 2;
const BASIC_CLASS = 60;
const FRAME_END = 0xce;
/** The frame's type, channel and size. */
const FRAME_PREFIX_BYTES = 7;
/** The properties follow the class, the weight and the size of the body. */
const PROPERTIES_OFFSET = FRAME_PREFIX_BYTES + 12;
/** The part of a frame that is left for the headers that the broker adds in delay queues. */
const RESERVE = 1 / 16;

interface Outgoing {
  readonly bytes: Buffer;
  readonly mayFillFrame: boolean;
}

interface Internals {
  readonly frameMax: number;
  readonly channels: readonly { readonly buffer: { write(bytes: Buffer): boolean } }[];
  /** The bytes that were received but not parsed. Older versions of amqplib call them `rest`. */
  readonly unparsed?: { readonly bytes: Buffer };
  readonly rest?: Buffer;
  recvFrame(): { readonly fields?: { [ENCODED]?: Buffer } } | false;
  sendMethod(channel: number, method: number, fields: object): unknown;
  sendContent(channel: number, body: Buffer): boolean;
  sendMessage(
    channel: number,
    method: number,
    fields: object,
    propertiesId: number,
    properties: { readonly headers?: { readonly [ENCODED]?: Outgoing } },
    body: Buffer,
  ): boolean;
}

/** Returns the property flags and the properties of a received message. */
export function encodedPropertiesOf(raw: Message): Buffer | undefined {
  return (raw.properties as { [ENCODED]?: Buffer })[ENCODED];
}

/** Returns a `headers` option that makes `publish` send `bytes` in place of all properties. */
export function asHeaders(bytes: Buffer, mayFillFrame: boolean): object {
  return { [ENCODED]: { bytes, mayFillFrame } satisfies Outgoing };
}

export function exposeEncodedProperties(model: ChannelModel): void {
  const connection = model.connection as unknown as Internals;
  const unparsed = (): Buffer | undefined => connection.unparsed?.bytes ?? connection.rest;
  const methods = ["recvFrame", "sendMethod", "sendContent", "sendMessage"] as const;
  if (!Buffer.isBuffer(unparsed()) || methods.some((name) => typeof connection[name] !== "function")) return;

  const recvFrame = connection.recvFrame.bind(connection);
  // If the frame is incomplete, amqplib reads from the socket and calls this function again.
  connection.recvFrame = () => {
    const bytes = unparsed() as Buffer;
    const frame = recvFrame();
    if (frame === false || bytes.length < PROPERTIES_OFFSET || bytes[0] !== HEADER_FRAME) return frame;
    const end = FRAME_PREFIX_BYTES + bytes.readUInt32BE(3);
    if (end < bytes.length && frame.fields) frame.fields[ENCODED] = bytes.subarray(PROPERTIES_OFFSET, end);
    return frame;
  };

  const sendMessage = connection.sendMessage.bind(connection);
  connection.sendMessage = (channel, method, fields, propertiesId, properties, body) => {
    const outgoing = properties.headers?.[ENCODED];
    if (outgoing === undefined) return sendMessage(channel, method, fields, propertiesId, properties, body);
    const frame = headerFrame(channel, body.length, outgoing.bytes);
    const limit = Math.floor(connection.frameMax * (outgoing.mayFillFrame ? 1 : 1 - RESERVE));
    if (frame.length > limit) throw new RangeError(`they are ${frame.length} bytes, limit is ${limit}`);
    connection.sendMethod(channel, method, fields);
    connection.channels[channel]?.buffer.write(frame);
    return connection.sendContent(channel, body);
  };
}

function headerFrame(channel: number, bodyBytes: number, properties: Buffer): Buffer {
  const frame = Buffer.alloc(PROPERTIES_OFFSET + properties.length + 1);
  frame[0] = HEADER_FRAME;
  frame.writeUInt16BE(channel, 1);
  frame.writeUInt32BE(frame.length - FRAME_PREFIX_BYTES - 1, 3);
  frame.writeUInt16BE(BASIC_CLASS, FRAME_PREFIX_BYTES);
  frame.writeBigUInt64BE(BigInt(bodyBytes), FRAME_PREFIX_BYTES + 4);
  properties.copy(frame, PROPERTIES_OFFSET);
  frame[frame.length - 1] = FRAME_END;
  return frame;
}
