/** The loads on rate-limiter-flexible, redlock and etcd's lock service. */
import { setImmediate as nextIteration } from "node:timers/promises";
import { promisify } from "node:util";
import { create, type DescMessage, fromBinary, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import { Client, credentials } from "@grpc/grpc-js";
import { Redis } from "ioredis";
import type pg from "pg";
import { Lease } from "../../src/shared/wire/gen/etcdserverpb/lease_pb.ts";
import { Lock } from "../../src/shared/wire/gen/v3lockpb/lock_pb.ts";
import { Redlock } from "../../test/backends/redis/redlock.ts";
import { LOCK_TTL_MS } from "../redlock.ts";
import { type Connect, type Peer, QUOTA, type Traffic } from "./plan.ts";

type Limiter = new (options: object, onReady?: (error?: Error) => void) => { consume(key: string): Promise<unknown> };

const LIMITER_OPTIONS = { points: QUOTA.limit, duration: QUOTA.windowMs / 1_000, clearExpiredByTimeout: false };

export const PEER_LIBRARIES: Record<Peer, (url: string, require: NodeJS.Require, traffic: Traffic) => Connect> = {
  "limiter-redis": (url, require, traffic) => async (_, resources) => {
    const { RateLimiterRedis } = require("rate-limiter-flexible") as { RateLimiterRedis: Limiter };
    const storeClient = await connectRedis(url, traffic, resources);
    const limiter = new RateLimiterRedis({ ...LIMITER_OPTIONS, storeClient });
    return (name) => limiter.consume(name);
  },

  "limiter-postgres": (connectionString, require, traffic) => async (_, resources) => {
    const { RateLimiterPostgres } = require("rate-limiter-flexible") as { RateLimiterPostgres: Limiter };
    const { Pool } = require("pg") as typeof pg;
    const storeClient = resources.adopt(new Pool({ connectionString, idleTimeoutMillis: 0 }), (pool) => pool.end());
    storeClient.on("acquire", () => traffic.requests++);
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    const onReady = (error?: Error): void => (error ? reject(error) : resolve());
    const limiter = new RateLimiterPostgres({ ...LIMITER_OPTIONS, storeClient }, onReady);
    await promise;
    return (name) => limiter.consume(name);
  },

  redlock: (url, _, traffic) => async (_load, resources) => {
    // No load has two callers of one lock.
    const locks = new Redlock([await connectRedis(url, traffic, resources)], { retryCount: 0 });
    return async (name) => {
      const lock = await locks.lock(name, LOCK_TTL_MS);
      await nextIteration();
      await lock.unlock();
    };
  },

  etcd: (url, _, traffic) => async (_load, resources) => {
    const client = resources.adopt(new Client(url, credentials.createInsecure()), (each) => each.close());
    const send = promisify<string, typeof same, typeof same, Buffer, Buffer | undefined>(
      client.makeUnaryRequest.bind(client),
    );
    const call = async <Input extends DescMessage, Output extends DescMessage>(
      { parent, name, input, output }: { parent: { typeName: string }; name: string; input: Input; output: Output },
      request: MessageInitShape<Input>,
    ) => {
      traffic.requests++;
      const bytes = Buffer.from(toBinary(input, create(input, request)));
      return fromBinary(output, (await send(`/${parent.typeName}/${name}`, same, same, bytes)) ?? Buffer.alloc(0));
    };
    const { ID: lease } = await call(Lease.method.leaseGrant, { TTL: 3_600n });
    return async (name) => {
      const { key } = await call(Lock.method.lock, { name: Buffer.from(name), lease });
      await nextIteration();
      await call(Lock.method.unlock, { key });
    };
  },
};

const same = (bytes: Buffer): Buffer => bytes;

async function connectRedis(url: string, traffic: Traffic, resources: AsyncDisposableStack): Promise<Redis> {
  const redis = resources.adopt(new Redis(url), (each) => each.disconnect());
  const send = redis.sendCommand.bind(redis);
  redis.sendCommand = (...command) => {
    traffic.requests++;
    return send(...command);
  };
  await redis.ping();
  return redis;
}
