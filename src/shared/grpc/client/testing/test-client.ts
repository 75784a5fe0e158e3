/** A test fixture: a gRPC client with a manual clock and a scripted server, whose calls record their events. */
import assert from "node:assert/strict";
import { FlushScheduler } from "../../http2/flush-scheduler.ts";
import { Slab } from "../../http2/slab.ts";
import { ManualClock } from "../../testing/manual-clock.ts";
import { bytesOf, text } from "../../testing/test-server.ts";
import type { CallEvents, CallFault, ClientCall } from "../client-call.ts";
import { GrpcClient, type GrpcClientOptions } from "../grpc-client.ts";
import { RawServer } from "./raw-server.ts";

const TIMEOUT_MS = 5_000;

/** Records the messages and the outcome of a call. */
export class CallRecorder implements CallEvents {
  readonly messages: string[] = [];
  status: number | null = null;
  text = "";
  fault: CallFault | null = null;
  /** Called with each message. */
  onMessage: () => void = () => undefined;

  message(bytes: Uint8Array): void {
    assert.ok(!this.isEnded, "a message arrived after the call ended");
    this.messages.push(text(bytes));
    this.onMessage();
  }

  ended(status: number, statusText: string): void {
    assert.ok(!this.isEnded, "the call ended twice");
    this.status = status;
    this.text = statusText;
  }

  failed(fault: CallFault): void {
    assert.ok(!this.isEnded, "the call ended twice");
    this.fault = fault;
  }

  get isEnded(): boolean {
    return this.status !== null || this.fault !== null;
  }

  /** A summary for assertions, such as "status 0" or "lost, not arrived". */
  get outcome(): string {
    const { fault, status } = this;
    if (fault !== null) return `${fault.reason}, ${fault.mayHaveArrived ? "may have arrived" : "not arrived"}`;
    return status === null ? "in flight" : `status ${status}`;
  }
}

export interface TestCall {
  readonly call: ClientCall;
  readonly recorder: CallRecorder;
}

export class TestClient {
  readonly clock: ManualClock = new ManualClock();
  readonly server: RawServer = new RawServer();
  readonly client: GrpcClient;
  readyCount = 0;
  /** The reasons passed to the client's `onShutdown` callback. */
  readonly shutdownReasons: Error[] = [];
  readonly busy: boolean[] = [];
  /** Called from the client's `onShutdown` callback. */
  onShutdown: () => void = () => undefined;

  /** @param settings the server's initial settings, or null to send no server preface */
  constructor(
    settings: readonly (readonly [id: number, value: number])[] | null = [],
    options: Partial<GrpcClientOptions> = {},
  ) {
    this.client = new GrpcClient(this.server.wire, {
      clock: this.clock,
      context: { slab: new Slab(), flushScheduler: new FlushScheduler(this.clock) },
      scheme: "http",
      authority: "test:1",
      maxMessageBytes: 1 << 21,
      keepaliveTimeMs: 10_000,
      keepaliveTimeoutMs: 5_000,
      onReady: () => (this.readyCount += 1),
      onShutdown: (reason) => {
        this.shutdownReasons.push(reason);
        this.onShutdown();
      },
      onBusyChange: (isBusy) => this.busy.push(isBusy),
      ...options,
    });
    this.clock.runImmediates();
    if (settings !== null) this.server.sendPreface(settings);
    this.clock.runImmediates();
  }

  /** Starts a unary call without flushing it. */
  begin(request: string, timeoutMs: number = TIMEOUT_MS, metadata: Readonly<Record<string, string>> = {}): TestCall {
    const recorder = new CallRecorder();
    return { recorder, call: this.client.call("/t.T/Unary", bytesOf(request), timeoutMs, metadata, recorder) };
  }

  /** Starts a unary call and sends as much of it as flow control allows. */
  call(request: string, timeoutMs?: number, metadata?: Readonly<Record<string, string>>): TestCall {
    const testCall = this.begin(request, timeoutMs, metadata);
    this.clock.runImmediates();
    return testCall;
  }

  stream(): TestCall {
    const recorder = new CallRecorder();
    const call = this.client.stream("/t.T/Stream", {}, recorder);
    this.clock.runImmediates();
    return { call, recorder };
  }

  send(call: ClientCall, message: string): void {
    call.send(bytesOf(message));
    this.clock.runImmediates();
  }
}
