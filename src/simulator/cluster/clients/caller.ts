/**
 * Makes the calls of one simulated client: sends the request, waits for the response or a timeout, and records the
 * outcome. After an unknown outcome or UNAVAILABLE, the client picks a member again unless it is pinned, as an etcd
 * client with several endpoints does.
 */
import type { SeededRandom } from "../../../server/consensus/random.ts";
import type { Call, ClientRequest, Outcome } from "../history.ts";
import type { CallEnd, ClientLink } from "../world/client-link.ts";
import type { World } from "../world/world.ts";
import { decodeResponse, encodeRequest } from "./codec.ts";
import type { Recorder } from "./recorder.ts";

/** Matches the etcd errors after which a write may or may not have been applied. */
const AMBIGUOUS = /request timed out/;
const UNAVAILABLE = 14;

export interface CallerOptions {
  readonly client: number;
  readonly world: World;
  readonly recorder: Recorder;
  readonly random: SeededRandom;
  readonly timeoutMs: number;
}

export class Caller {
  readonly client: number;
  readonly world: World;
  readonly recorder: Recorder;
  readonly random: SeededRandom;
  readonly #timeoutMs: number;
  #link: ClientLink | null = null;
  #pinned = false;

  constructor(options: CallerOptions) {
    this.client = options.client;
    this.world = options.world;
    this.recorder = options.recorder;
    this.random = options.random;
    this.#timeoutMs = options.timeoutMs;
  }

  /** Sends all further calls over this link, even if they fail. */
  pin(link: ClientLink): void {
    this.#pinned = true;
    this.#link = link;
  }

  /** The link to the current member. Picks a random member if there is none. */
  get link(): ClientLink {
    this.#link ??= this.world.linkToRandomMember(this.random);
    return this.#link;
  }

  /** Makes the next call pick a member again, unless the caller is pinned. */
  failOver(): void {
    if (!this.#pinned) this.#link = null;
  }

  /** Sends a request. Calls `done` exactly once, in a later event. */
  call(request: ClientRequest, done: (outcome: Outcome, call: Call) => void): void {
    const { link, world, recorder } = this;
    const record = recorder.invoked(this.client, link.member, request);
    const { path, bytes } = encodeRequest(request);
    let finished = false;
    let response: Uint8Array | null = null;
    const finish = (outcome: Outcome): void => {
      if (finished) return;
      finished = true;
      timer.cancel();
      recorder.returned(record, outcome, { member: link.member.id, incarnation: call.incarnation });
      const source = `c${this.client}`;
      world.trace.note(source, `#${record.id} ${request.type} ${outcome.type}`);
      world.trace.annotate(source, () => `   ${describeOutcome(outcome)}`);
      if (outcome.type === "unknown" || (outcome.type === "refused" && outcome.code === UNAVAILABLE)) this.failOver();
      done(outcome, record);
    };
    world.trace.note(`c${this.client}`, `#${record.id} ${request.type} to ${link.member.name}`);
    const call = link.call(path, bytes, {
      message: (message) => {
        response = message;
        world.trace.bytes(message);
        // A keep-alive stream stays open, but only its first response is needed.
        if (request.type === "leaseKeepAlive") {
          finish({ type: "succeeded", ...decodeResponse(request.type, message) });
          call.cancel();
        }
      },
      end: (end) => finish(outcomeOf(request.type, end, response)),
    });
    const timer = world.timeline.at(world.timeline.now + this.#timeoutMs, () => {
      finish({ type: "unknown", message: "the client timed out" });
      call.cancel();
    });
  }
}

function outcomeOf(type: ClientRequest["type"], end: CallEnd, response: Uint8Array | null): Outcome {
  switch (end.type) {
    case "ok":
      if (response === null) return { type: "unknown", message: "ended without a response" };
      return { type: "succeeded", ...decodeResponse(type, response) };
    case "error": {
      const { status, message } = end.error;
      return AMBIGUOUS.test(message) ? { type: "unknown", message } : { type: "refused", code: status, message };
    }
    case "refused":
      return { type: "refused", code: UNAVAILABLE, message: "connection refused" };
    case "lost":
      return { type: "unknown", message: "connection lost" };
  }
}

function describeOutcome(outcome: Outcome): string {
  if (outcome.type !== "succeeded") return `${outcome.type} (${outcome.message})`;
  const { result } = outcome;
  const text = JSON.stringify(result, (key, value: unknown) => {
    if (typeof value === "bigint") return value.toString();
    return key === "type" ? undefined : value;
  });
  return `revision ${outcome.revision} ${text.length > 200 ? `${text.slice(0, 200)}…` : text}`;
}
