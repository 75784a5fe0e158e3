/** Reads the responses of a server-streaming call with backpressure. */
import { Readable } from "node:stream";
import { CallFailure, type Channel, type StreamEvents } from "../../client/connection/channel.ts";
import { GrpcStatus } from "../../errors.ts";
import { formatDuration } from "../../shared/arguments/duration.ts";
import type { Method } from "../../shared/wire/methods.ts";

/**
 * The minimum timeout between responses. Before its first response, a member may have to wait for a leader election and
 * then scan all its data.
 */
const MIN_IDLE_MS = 60_000;

/**
 * Makes the call and yields its responses.
 * @param timeoutMs limits the wait for each response, not the whole call; it is raised to at least `MIN_IDLE_MS`
 */
export async function* responsesOf<Request, Response>(
  channel: Channel,
  method: Method<Request, Response>,
  request: Request,
  metadata: Readonly<Record<string, string>>,
  timeoutMs: number,
): AsyncGenerator<Response, void, undefined> {
  const idleMs = Math.max(MIN_IDLE_MS, timeoutMs);
  const queue = new Readable({ objectMode: true, read: (): void => stream.resume() });
  const timer = setTimeout(() => {
    const message = `no data from ${channel.endpoint} for ${formatDuration(idleMs)}: check the member, or increase --command-timeout`;
    queue.destroy(new CallFailure("UNAVAILABLE", GrpcStatus.unavailable, message, { mayHaveArrived: true }));
  }, idleMs);
  const events: StreamEvents<Response> = {
    reply: (response) => {
      timer.refresh();
      if (!queue.push(response)) stream.pause();
    },
    ended: (error) => (error === null ? queue.push(null) : queue.destroy(error)),
  };
  const stream = channel.openWith?.(method, request, events, metadata) ?? channel.open(method, events, metadata);
  try {
    if (channel.openWith === undefined) stream.send(request);
    yield* queue as AsyncIterable<Response>;
  } finally {
    clearTimeout(timer);
    stream.cancel();
  }
}
