import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import {
  Server,
  ServerCredentials,
  type ServerDuplexStream,
  type ServerUnaryCall,
  type sendUnaryData,
  status,
} from "@grpc/grpc-js";
import { GrpcStatus } from "../../errors.ts";
import type { Method } from "../../shared/wire/methods.ts";
import { ClusterClient } from "./client.ts";
import { type Endpoint, parseEndpoints } from "./endpoints.ts";

const encoder = new TextEncoder();
const decoder = new TextDecoder();

function method(name: string, repeatable: boolean): Method<string, string> {
  return {
    path: `/test.Test/${name}`,
    repeatable,
    encode: (text) => encoder.encode(text),
    decode: (bytes) => decoder.decode(bytes),
  };
}

const read = method("Read", true);
const write = method("Write", false);
const echo = method("Echo", true);

type Handler = (text: string) => string | { readonly code: status; readonly details: string } | null;

/**
 * Starts a server that records its requests and responds with the result of `handler`. If that is null, it never
 * responds.
 */
async function serve(handler: Handler): Promise<{ endpoint: Endpoint; requests: string[]; stop: () => void }> {
  const requests: string[] = [];
  const unary = (call: ServerUnaryCall<string, string>, done: sendUnaryData<string>): void => {
    requests.push(call.request);
    const reply = handler(call.request);
    if (typeof reply === "string") done(null, reply);
    else if (reply !== null) done(reply);
  };
  const stream = (call: ServerDuplexStream<string, string>): void => {
    call.on("data", (text: string) => {
      requests.push(text);
      const reply = handler(text);
      if (typeof reply === "string") call.write(reply);
      else if (reply !== null) call.emit("error", reply);
    });
    call.on("end", () => call.end());
  };
  const definition = (name: string, streams: boolean) => ({
    path: `/test.Test/${name}`,
    requestStream: streams,
    responseStream: streams,
    requestSerialize: (text: string) => Buffer.from(text),
    requestDeserialize: (bytes: Buffer) => bytes.toString(),
    responseSerialize: (text: string) => Buffer.from(text),
    responseDeserialize: (bytes: Buffer) => bytes.toString(),
  });
  const server = new Server();
  server.addService(
    { read: definition("Read", false), write: definition("Write", false), echo: definition("Echo", true) },
    { read: unary, write: unary, echo: stream },
  );
  const port = await new Promise<number>((resolve, reject) => {
    server.bindAsync("127.0.0.1:0", ServerCredentials.createInsecure(), (error, bound) => {
      if (error === null) resolve(bound);
      else reject(error);
    });
  });
  const stop = (): void => server.forceShutdown();
  after(stop);
  const [endpoint] = parseEndpoints(`127.0.0.1:${port}`);
  assert.ok(endpoint !== undefined);
  return { endpoint, requests, stop };
}

/** Returns an endpoint that refuses connections. */
async function deadEndpoint(): Promise<Endpoint> {
  const { endpoint, stop } = await serve(() => null);
  stop();
  return endpoint;
}

function clientOf(endpoints: readonly Endpoint[], commandTimeoutMs = 5000): ClusterClient {
  const client = new ClusterClient({ endpoints, dialTimeoutMs: 5000, commandTimeoutMs, tls: null, user: null });
  after(() => client.close());
  return client;
}

const unavailable = { code: status.UNAVAILABLE, details: "etcdserver: no leader" };

describe("with several endpoints", () => {
  test("an unreachable endpoint is skipped, for both reads and writes", async () => {
    const { endpoint, requests } = await serve((text) => `did ${text}`);
    const client = clientOf([await deadEndpoint(), endpoint]);
    assert.equal(await client.call(write, "w"), "did w");
    assert.equal(await client.call(read, "r"), "did r");
    assert.deepEqual(requests, ["w", "r"]);
  });

  test("a read that fails with no leader is retried at the next endpoint", async () => {
    const leaderless = await serve(() => unavailable);
    const good = await serve(() => "value");
    assert.equal(await clientOf([leaderless.endpoint, good.endpoint]).call(read, "r"), "value");
    assert.deepEqual([leaderless.requests, good.requests], [["r"], ["r"]]);
  });

  test("a write that fails with no leader is not retried at the next endpoint, because it may have taken effect", async () => {
    const leaderless = await serve(() => unavailable);
    const good = await serve(() => "value");
    const call = clientOf([leaderless.endpoint, good.endpoint]).call(write, "w");
    await assert.rejects(call, { code: "NO_LEADER", status: GrpcStatus.unavailable, message: "etcdserver: no leader" });
    assert.deepEqual([leaderless.requests, good.requests], [["w"], []]);
  });

  test("if all endpoints are unreachable, the error lists each with its cause", async () => {
    const [one, two] = [await deadEndpoint(), await deadEndpoint()];
    await assert.rejects(clientOf([one, two]).call(read, "r"), {
      status: GrpcStatus.unavailable,
      message: new RegExp(
        `^cannot reach the cluster: ${one.text}: connection refused; ${two.text}: connection refused \\(is it running`,
      ),
    });
  });
});

test("a server error keeps its status and message", async () => {
  const { endpoint } = await serve(() => ({
    code: status.OUT_OF_RANGE,
    details: "etcdserver: mvcc: required revision has been compacted",
  }));
  await assert.rejects(clientOf([endpoint]).call(read, "r"), {
    status: GrpcStatus.outOfRange,
    message: "etcdserver: mvcc: required revision has been compacted",
  });
});

test("a call to an unresponsive server times out with an error that names the endpoint", async () => {
  const { endpoint } = await serve(() => null);
  const message = `no response from ${endpoint.text} within 50ms: check for a leader with quorate endpoint status, or increase --command-timeout`;
  await assert.rejects(clientOf([endpoint], 50).call(read, "r"), { status: GrpcStatus.deadlineExceeded, message });
  await assert.rejects(clientOf([endpoint], 50).exchange(echo, "r"), { status: GrpcStatus.deadlineExceeded, message });
});

test("exchange() fails over from a member without a leader, and returns the next member's response", async () => {
  const leaderless = await serve(() => unavailable);
  const good = await serve((text) => `renewed ${text}`);
  const client = clientOf([leaderless.endpoint, good.endpoint]);
  assert.equal(await client.exchange(echo, "lease"), "renewed lease");
  assert.deepEqual([leaderless.requests, good.requests], [["lease"], ["lease"]]);
});

test("a write fails with OUTCOME_UNKNOWN if the server responds with etcd's NOSPACE error or with DEADLINE_EXCEEDED", async () => {
  const full = await serve(() => ({
    code: status.RESOURCE_EXHAUSTED,
    details: "etcdserver: mvcc: database space exceeded",
  }));
  await assert.rejects(clientOf([full.endpoint]).call(write, "w"), {
    code: "OUTCOME_UNKNOWN",
    message: /may or may not have taken effect.*database space exceeded.*etcdctl compact/,
  });
  const slow = await serve(() => ({ code: status.DEADLINE_EXCEEDED, details: "" }));
  await assert.rejects(clientOf([slow.endpoint]).call(write, "w"), {
    code: "OUTCOME_UNKNOWN",
    message: /--command-timeout/,
  });
});
