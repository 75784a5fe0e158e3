/** Sends a task's stream as server-sent events. An entry is read only when the reader has taken the previous one. */
import { wholeJson } from "./json.ts";
import { wholeNumber } from "./match.ts";
import type { Call, Reply, Route } from "./route.ts";
import { integer, type Shape } from "./shapes.ts";
import { checkExists } from "./task-routes.ts";

/** The ID of the last event. An `EventSource` reconnects after every response, until it gets a 204. */
const END = "end";
const HEARTBEAT = ":\n\n";
const OFFSET = integer("The offset of the last entry that the reader has. Last-Event-ID takes precedence.");
const FOLLOW: Shape = {
  type: "boolean",
  description: "With false, the response ends at the present last entry, whatever the task's state. Default: true.",
};
const RETRY = integer(
  "For `EventSource`: its delay before it reconnects. A stream without events then replaces 429 and 503.",
  100,
  3_600_000,
);

export const STREAM_HEADERS: Reply["headers"] = {
  "content-type": "text/event-stream; charset=utf-8",
  // These keep compression middleware and nginx from buffering events.
  "cache-control": "no-store, no-transform",
  "x-accel-buffering": "no",
};

export const STREAM: Route = {
  operationId: "followStream",
  method: "GET",
  path: "/tasks/{type}/{id}/streams/{name}",
  summary: "Follow a task's stream as server-sent events",
  access: "stream",
  query: { after: OFFSET, follow: FOLLOW, retryMs: RETRY },
  textQuery: {
    access_token: "For `EventSource`, which cannot send headers. Only an `authorize` function can accept it.",
  },
  headers: { "Last-Event-ID": { type: "string", pattern: `^([0-9]*|${END})$` } },
  responses: {
    200: [
      "Each entry is an event with its offset as the ID, and the JSON `{offset, value, source}` as data. " +
        "The last event has the type and ID `end`, and the data `{error}`, where null means that the task is done, " +
        "or with `follow=false` that the present entries have been sent. " +
        "If the response ends without it, reconnect with Last-Event-ID.",
      {},
      "text/event-stream",
    ],
    204: ["Last-Event-ID is `end`."],
  },
  async serve(call) {
    const lastId = call.headers.get("last-event-id") ?? "";
    if (lastId === END) return { status: 204, headers: { "cache-control": "no-store" }, body: null };
    const after = lastId === "" ? call.query["after"] : wholeNumber(OFFSET, lastId, "Last-Event-ID");
    // An unknown task must be reported before the headers are sent.
    await checkExists(call);
    // A reader that has stalled would otherwise keep its connection, and delay the server's shutdown.
    return { status: 200, headers: STREAM_HEADERS, body: bodyOf(call, after), dropsSlowCaller: true };
  },
};

/** Never throws. After a failure that may pass, it omits the last event, so that the reader reconnects. */
async function* eventsOf(call: Call, after: number | undefined, signal: AbortSignal): AsyncGenerator<string, void> {
  const { retryMs, follow } = call.query;
  const options = { signal, follow: follow !== 0, ...(after !== undefined && { after }) };
  // Servers send the headers with the first bytes.
  yield retryMs === undefined ? HEARTBEAT : `retry: ${retryMs}\n\n`;
  let error = null;
  try {
    for await (const entry of call.handle.stream(call.name, options))
      yield `id: ${entry.offset}\ndata: ${wholeJson({ ...entry, value: entry.value ?? null })}\n\n`;
  } catch (thrown) {
    if (signal.aborted) return;
    error = call.errors.expose(thrown);
    if (error.status === 503) return;
  }
  yield `event: end\nid: ${END}\ndata: ${wholeJson({ error })}\n\n`;
}

function bodyOf(call: Call, after: number | undefined): ReadableStream<Uint8Array> {
  const { heartbeatMs, timeoutMs } = call.settings;
  const wait = call.openWait(0);
  const events = eventsOf(call, after, wait.signal);
  const end = (): void => wait[Symbol.dispose]();
  let isCancelled = false;
  /** The read in progress, which can outlast many heartbeats, and the event that it has returned. */
  let reading: { event?: IteratorResult<string, void>; wake?: () => void } | null = null;
  /** Sends a heartbeat while the reader waits, and otherwise drops a reader that has stalled. */
  let timer = setTimeout(end, timeoutMs).unref();
  const restartTimer = (ms: number, run: () => void): void => {
    clearTimeout(timer);
    timer = setTimeout(run, ms).unref();
  };
  return new ReadableStream<Uint8Array>(
    {
      start(controller) {
        wait.signal.addEventListener("abort", () => {
          clearTimeout(timer);
          void events.return();
          if (!isCancelled) controller.close();
        });
      },
      async pull(controller) {
        const isNew = reading === null;
        const read = (reading ??= {});
        if (isNew) void events.next().then((event) => Object.assign(read, { event }).wake?.());
        if (read.event === undefined) {
          await new Promise<void>((wake) => {
            read.wake = wake;
            restartTimer(heartbeatMs, wake);
          });
        }
        const { event } = read;
        if (wait.signal.aborted || event?.done === true) return end();
        if (event !== undefined) reading = null;
        restartTimer(timeoutMs, end);
        controller.enqueue(new TextEncoder().encode(event?.value ?? HEARTBEAT));
      },
      cancel() {
        isCancelled = true;
        end();
      },
    },
    { highWaterMark: 0 },
  );
}
