/** Serves the etcd requests of the key, lease and endpoint subcommands from a store on PostgreSQL. */
import type { PostgresQuorate } from "../../backends/postgres/index.ts";
import type { PostgresStore } from "../../backends/postgres/store/postgres-store.ts";
import { listLeases } from "../../backends/postgres/store/status.ts";
import { bytesOf } from "../../shared/wire/byte-string.ts";
import type { ResponseHeader } from "../../shared/wire/kv.ts";
import * as methods from "../../shared/wire/methods.ts";
import type { CommandClient } from "../client/client.ts";
import type { Endpoint } from "../client/endpoints.ts";
import { usageError } from "../failure.ts";
import { connectPostgres } from "./connect.ts";
import type { PostgresTarget } from "./target.ts";

type Handler = (store: PostgresStore, request: never) => Promise<unknown>;

/** @param run returns the fields of the response that the subcommands print */
function handler<Request, Response>(
  method: methods.Method<Request, Response>,
  run: (store: PostgresStore, request: Request) => Promise<{ readonly [Field in keyof Response]?: unknown }>,
): [string, Handler] {
  return [method.path, run];
}

function split<Result>(reply: Result & { readonly header: ResponseHeader }): {
  header: ResponseHeader;
  result: Result;
} {
  return { header: reply.header, result: reply };
}

const HANDLERS = new Map([
  handler(methods.range, async (store, request) => split(await store.range(request))),
  handler(methods.put, async (store, request) => split(await store.put(request))),
  handler(methods.deleteRange, async (store, request) => split(await store.deleteRange(request))),
  handler(methods.txn, async (store, request) => split(await store.txn(request))),
  handler(methods.compact, (store, { revision }) => store.compact(revision)),
  handler(methods.leaseGrant, async (store, { TTL, ID }) => {
    const { id, ttlSeconds } = await store.grantLease(Number(TTL), ID);
    return { ID: id, TTL: BigInt(ttlSeconds), error: "" };
  }),
  handler(methods.leaseRevoke, (store, { ID = 0n }) => store.revokeLease(ID).then(() => ({}))),
  handler(methods.leaseKeepAlive, async (store, { ID = 0n }) => {
    return { ID, TTL: BigInt((await store.keepLeaseAlive(ID)).ttlSeconds) };
  }),
  handler(methods.leaseTimeToLive, async (store, { ID = 0n, keys: withKeys = false }) => {
    const { ttlSeconds, grantedTtlSeconds, keys } = await store.leaseState(ID, withKeys);
    return {
      ID,
      TTL: BigInt(ttlSeconds),
      grantedTTL: BigInt(grantedTtlSeconds),
      keys: keys.map((key) => bytesOf(key)),
    };
  }),
  handler(methods.leaseList, async (store) => {
    const { header, ids } = await listLeases(store);
    return { header, leases: ids.map((ID) => ({ ID })) };
  }),
  // The primary is the only member, and the revision takes the place of a log position.
  handler(methods.status, async (store) => {
    const { version, revision, sizeBytes } = await store.databaseServer.status();
    const { id } = store.database.identity;
    return {
      header: { clusterId: id, memberId: id, revision, raftTerm: 1 },
      version: `PostgreSQL ${version}`,
      dbSize: BigInt(sizeBytes),
      leader: id,
      isLearner: false,
      raftTerm: 1n,
      raftIndex: BigInt(revision),
      raftAppliedIndex: BigInt(revision),
      errors: [],
    };
  }),
]);

/** Connects on first use, so that `endpoint health` can report a failure to connect. */
export class PostgresClient implements CommandClient {
  readonly endpoints: readonly Endpoint[];
  readonly #target: PostgresTarget;
  #q: Promise<PostgresQuorate> | undefined;

  constructor(target: PostgresTarget) {
    const { text } = target;
    this.#target = target;
    this.endpoints = [{ text, authority: text, host: "", port: 0, scheme: null }];
  }

  withEndpoints(): PostgresClient {
    return new PostgresClient(this.#target);
  }

  async connect(): Promise<void> {
    await this.#store();
  }

  async call<Request, Response>({ path }: methods.Method<Request, Response>, request: Request): Promise<Response> {
    const run = HANDLERS.get(path);
    if (run === undefined) throw unsupported(path);
    return (await run(await this.#store(), request as never)) as Response;
  }

  exchange<Request, Response>(method: methods.Method<Request, Response>, request: Request): Promise<Response> {
    return this.call(method, request);
  }

  download({ path }: { readonly path: string }): Promise<void> {
    return Promise.reject(unsupported(path));
  }

  close(): void {
    this.#q?.then((q) => q.close()).catch(() => undefined);
  }

  async #store(): Promise<PostgresStore> {
    this.#q ??= connectPostgres(this.#target);
    return (await this.#q).store as PostgresStore;
  }
}

function unsupported(path: string): Error {
  return usageError(
    path === methods.memberList.path
      ? "--cluster is not supported on PostgreSQL, which has no members: remove it"
      : `${path} is not supported on PostgreSQL: set --endpoints to a Quorate or etcd cluster`,
  );
}
