/** A gRPC server for tests, with a manual clock and methods whose calls the test controls. */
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
  /**
   * `held`, `streams` and `bidis` record the calls of `/t.T/Hold`, `/t.T/Stream` and `/t.T/Bidi` respectively, in
   * arrival order.
   */
  readonly held: HeldCall[] = [];
  readonly streams: { readonly request: string; readonly call: StreamCall }[] = [];
  readonly bidis: { readonly call: BidiCall; readonly messages: string[]; isEnded: boolean }[] = [];
  /** Number of `onCancel` callbacks that have run. */
  cancellations = 0;
  /** Number of `/t.T/LargeSize` calls that the fair queue has run. */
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
      // Responds with the number of bytes given in the request.
      {
        kind: "unary",
        path: "/t.T/Size",
        handle: (request, _call, respond) => respond(null, new Uint8Array(Number(text(request))).fill(7)),
      },
      // Like `/t.T/Size`, but responds through the fair queue.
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
