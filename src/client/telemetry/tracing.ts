/** Creates producer and consumer spans. The trace context is carried in a message's headers, or in a task's job. */

import type {
  Attributes,
  Context,
  Span,
  SpanKind,
  SpanStatusCode,
  TextMapGetter,
  TextMapSetter,
} from "@opentelemetry/api";
import { isError } from "../../errors.ts";
import { messageOf } from "../context/error-message.ts";
import { snoozeDelayOf } from "../context/snooze.ts";
import { type Destination, destinationAttributes, errorType } from "./attributes.ts";
import type { Carrier } from "./carrier.ts";
import { EMPTY_CONTEXT, guarded, registry, runIn, SCOPE, spanOf, withSpan } from "./registry.ts";

export type { Carrier };

/**
 * The fields that identify a message in a span: the message ID for a queue, the offset for a topic, or the ID for a
 * task.
 */
interface Identified {
  readonly messageId?: string;
  readonly offset?: string;
  readonly id?: string | null;
}

interface Received extends Identified {
  readonly headers: Carrier | undefined;
  readonly attempt: number;
}

/** A running attempt: its span, that span's parent, and the attributes that identify its message. */
export interface Processing {
  readonly span: Span;
  readonly parent: Context;
  readonly attributes: Attributes;
}

const PROCESSING = Symbol("quorate processing");
const PRODUCER: SpanKind.PRODUCER = 3;
const CONSUMER: SpanKind.CONSUMER = 4;
export const ERROR: SpanStatusCode.ERROR = 2;
const SEND_OPERATIONS = { queue: "send", topic: "publish", task: "submit" } as const;

const CARRIER: TextMapGetter<Carrier> & TextMapSetter<Record<string, string>> = {
  keys: Object.keys,
  // Stored headers can hold any JSON value, so values that are not strings are ignored.
  get: (carrier, key) => (typeof carrier[key] === "string" ? carrier[key] : undefined),
  set: (carrier, key, value) => {
    carrier[key] = value;
  },
};

/** The destinations of the `traceSend` calls that are currently on the call stack. */
const sending = new Set<Destination>();

/**
 * Returns true if a send method must call itself again through `traceSend`. An untraced send costs only this check, and
 * the sends of a batch share the batch's span. Call this before the first `await`.
 */
export function needsSendSpan(destination: Destination): boolean {
  return registry().trace !== undefined && !sending.has(destination);
}

/** Calls `send` with the context of a new span added to the headers. A trace context already in the headers is kept. */
export async function traceSend<
  Options extends { readonly headers?: Carrier },
  Sent extends Identified | readonly Identified[],
>(
  destination: Destination,
  options: Options,
  send: (options: Options & { readonly headers: Carrier }) => Promise<Sent>,
): Promise<Sent> {
  const { context, propagation } = registry();
  const parent = extract(context?.active() ?? EMPTY_CONTEXT, options.headers);
  const span = startSpan(destination, "send", parent, {});
  const injected = {};
  if (span !== undefined) guarded(() => propagation?.inject(withSpan(parent, span), injected, CARRIER));
  const headers = { ...injected, ...options.headers };
  // The span is not made active, so the requests of a send are children of the caller's span.
  return await endAfter(span, async () => {
    const sent = await whileSending(destination, () => send({ ...options, headers }));
    span?.setAttributes(identify(sent));
    return sent;
  });
}

function whileSending<T>(destination: Destination, send: () => T): T {
  sending.add(destination);
  try {
    return send();
  } finally {
    sending.delete(destination);
  }
}

/** Runs one attempt in a child span of the send span. The context in which the worker was started is not inherited. */
export function traceProcess<T>(destination: Destination, message: Received, run: () => Promise<T>): Promise<T> {
  if (registry().trace === undefined) return run();
  const parent = extract(EMPTY_CONTEXT, message.headers);
  const span = startSpan(destination, "process", parent, { ...identify(message), "quorate.attempt": message.attempt });
  if (span === undefined) return runIn(parent, run);
  const attributes = { ...destinationAttributes(destination), ...identify(message) };
  const context = withSpan(parent, span).setValue(PROCESSING, { span, parent, attributes } satisfies Processing);
  return endAfter(span, () => runIn(context, run));
}

/** Runs a batch handler in a new trace, whose span is linked to the send span of each message. */
export function traceBatch(destination: Destination, messages: readonly Received[], run: () => unknown): unknown {
  if (registry().trace === undefined) return run();
  const producers = messages.map(({ headers }) => extract(EMPTY_CONTEXT, headers));
  const span = startSpan(destination, "process", EMPTY_CONTEXT, identify(messages), producers);
  return endAfter(
    span,
    async () => await runIn(span === undefined ? EMPTY_CONTEXT : withSpan(EMPTY_CONTEXT, span), run),
  );
}

export function processingIn(context: Context): Processing | undefined {
  return context.getValue(PROCESSING) as Processing | undefined;
}

export function tracedHandler<Message extends Received>(
  destination: Destination,
  handle: (message: Message) => Promise<unknown>,
): (message: Message) => Promise<unknown> {
  return (message) =>
    registry().trace === undefined ? handle(message) : traceProcess(destination, message, () => handle(message));
}

function extract(base: Context, headers: Carrier | undefined): Context {
  return guarded(() => registry().propagation?.extract(base, headers ?? {}, CARRIER)) ?? base;
}

function identify(sent: Identified | readonly Identified[]): Attributes {
  if ("length" in sent) return { "messaging.batch.message_count": sent.length };
  return { "messaging.message.id": sent.messageId ?? sent.offset ?? sent.id ?? undefined };
}

function startSpan(
  destination: Destination,
  type: "send" | "process",
  parent: Context,
  extraAttributes: Attributes,
  producers: readonly Context[] = type === "send" ? [] : [parent],
): Span | undefined {
  const isSend = type === "send";
  const operation = isSend ? SEND_OPERATIONS[destination.kind] : type;
  const options = {
    kind: isSend ? PRODUCER : CONSUMER,
    links: producers.flatMap((each) => spanOf(each) ?? []).map((span) => ({ context: span.spanContext() })),
    attributes: {
      ...destinationAttributes(destination),
      "messaging.operation.name": operation,
      "messaging.operation.type": type,
      ...extraAttributes,
    },
  };
  return guarded(() =>
    registry().trace?.getTracer(SCOPE).startSpan(`${operation} ${destination.name}`, options, parent),
  );
}

export async function endAfter<T>(span: Span | undefined, run: () => Promise<T>): Promise<T> {
  try {
    return await run();
  } catch (error) {
    if (snoozeDelayOf(error) !== undefined) throw error;
    guarded(() => {
      const message = messageOf(error);
      span?.setStatus({ code: ERROR, message });
      span?.setAttribute("error.type", errorType(error));
      span?.recordException(isError(error) ? error : message);
    });
    throw error;
  } finally {
    guarded(() => span?.end());
  }
}
