/**
 * Messages that are published together. An unconfirmed message has no promise or object of its own: those would survive
 * young-generation collections, and V8 would respond by growing the heap by 100 MiB.
 */
import type { Options } from "amqplib";
import type { Route } from "./layout.ts";

const MAX_MESSAGES = 1_024;
const MAX_BYTES = 8 * 2 ** 20;

export interface Bodies {
  /** The indexes of the messages to publish, in order. A retry lists only the messages that must be sent again. */
  readonly indexes: readonly number[];
  readonly body: (index: number) => Buffer;
  /** Set if the call has further parts, before or after this one. */
  readonly isPartial?: boolean;
}

export interface Batch extends Bodies {
  readonly route: Route;
  readonly properties: (index: number) => Options.Publish;
}

export function single(route: Route, body: Buffer, properties: Options.Publish): Batch {
  return { indexes: [0], body: () => body, route, properties: () => properties };
}

/** Encodes the values into parts of bounded size. Indexes are positions in `values`. */
export function encodeInParts<In>(values: readonly In[], encode: (value: In) => Buffer): Bodies[] {
  const parts: Bodies[] = [];
  for (let next = 0; next < values.length;) {
    const bodies: Buffer[] = [];
    const bounds = [0];
    for (let bytes = 0; next < values.length && bodies.length < MAX_MESSAGES && bytes < MAX_BYTES; next++) {
      const body = encode(values[next] as In);
      bytes += body.length;
      bodies.push(body);
      bounds.push(bytes);
    }
    parts.push({
      ...packed(Buffer.concat(bodies), Uint32Array.from(bounds), next - bodies.length),
      isPartial: bodies.length < values.length,
    });
  }
  return parts;
}

function packed(bytes: Buffer, bounds: Uint32Array, first: number): Bodies {
  return {
    indexes: Array.from({ length: bounds.length - 1 }, (_, position) => first + position),
    body: (index) => bytes.subarray(bounds[index - first], bounds[index - first + 1]),
  };
}
