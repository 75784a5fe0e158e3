/** A door with methods that a test can hold in its hands, on a clock that it moves. */
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import type { BidiCall, Call, Method, Respond, StreamCall } from "../call.ts";
import type { Limits } from "../http2/limits.ts";
import { GrpcServer, type GrpcServerOptions } from "../server.ts";
import { ManualClock } from "./manual-clock.ts";
import { RawClient } from "./raw-client.ts";

export interface HeldCall {
  readonly request: string;
  readonly call: Call;
  readonly respond: Respond;
}

const text = (bytes: Uint8Array): string => new TextDecoder().decode(bytes);
const bytesOf = (string: string): Uint8Array => new TextEncoder().encode(string);

export class TestServer {
  readonly clock: ManualClock = new ManualClock();
  readonly grpcServer: GrpcServer;
  /** Calls of `/t.T/Hold`, `/t.T/Stream` and `/t.T/Bidi`, in the order in which they came. */
  readonly held: HeldCall[] = [];
  readonly streams: { readonly request: string; readonly call: StreamCall }[] = [];
  readonly bidis: { readonly call: BidiCall; readonly messages: string[]; isEnded: boolean }[] = [];
  /** Calls that were told that they are over. */
  cancellations = 0;
  /** Turns that calls of `/t.T/LargeSize` had. */
  fairQueueRuns = 0;

  constructor(
    limits: Partial<Limits> = {},
    maxReceiveBytes: number = 1 << 21,
    options: Pick<GrpcServerOptions, "gunzip" | "http"> = {},
  ) {
    const methods: Method[] = [
      { kind: "unary", path: "/t.T/Echo", handle: (request, _call, respond) => respond(null, request) },
      {
        kind: "unary",
        path: "/t.T/Hold",
        handle: (request, call, respond) => {
          call.onCancel(() => (this.cancellations += 1));
          this.held.push({ request: text(request), call, respond });
        },
      },
      {
        kind: "unary",
        path: "/t.T/Fail",
        handle: (request, _call, respond) => {
          respond(new QuorateError("FAIL", GrpcStatus.notFound, text(request)), new Uint8Array(0));
        },
      },
      {
        kind: "unary",
        path: "/t.T/Throw",
        handle: () => {
          throw new Error("thrown");
        },
      },
      // As many bytes as the request says.
      {
        kind: "unary",
        path: "/t.T/Size",
        handle: (request, _call, respond) => respond(null, new Uint8Array(Number(text(request))).fill(7)),
      },
      // The same, in its turn.
      {
        kind: "unary",
        path: "/t.T/LargeSize",
        handle: (request, call, respond) =>
          call.scheduleWork(() => {
            this.fairQueueRuns += 1;
            respond(null, new Uint8Array(call.cancelled ? 0 : Number(text(request))).fill(7));
          }),
      },
      {
        kind: "serverStream",
        path: "/t.T/Stream",
        handle: (request, call) => {
          call.onCancel(() => (this.cancellations += 1));
          this.streams.push({ request: text(request), call });
        },
      },
      {
        kind: "bidi",
        path: "/t.T/Bidi",
        handle: (call) => {
          const bidi = { call, messages: [] as string[], isEnded: false };
          this.bidis.push(bidi);
          call.onCancel(() => (this.cancellations += 1));
          call.onMessage((message) => bidi.messages.push(text(message)));
          call.onEnd(() => {
            bidi.isEnded = true;
          });
        },
      },
      {
        kind: "bidi",
        path: "/t.T/EchoBidi",
        handle: (call) => {
          call.onMessage((message) => {
            if (text(message) === "throw") throw new Error("thrown");
            call.write(message);
          });
          call.onEnd(() => call.end());
        },
      },
    ];
    this.grpcServer = new GrpcServer({ clock: this.clock, methods, maxReceiveBytes, limits, ...options });
  }

  connect(settings: readonly (readonly [number, number])[] | null = []): RawClient {
    return new RawClient(this.grpcServer, settings);
  }
}

export { bytesOf, text };
