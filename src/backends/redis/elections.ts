import type { OperationContext } from "../../client/context/operation-context.ts";
import type { ElectedLeader } from "../../client/coordination/interfaces.ts";
import type { ClaimRequest, ElectionDriver, LeaderClaim } from "../../client/drivers/driver.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import type { Context } from "./context.ts";
import { keyOf } from "./keys.ts";
import { Channel, Listener } from "./notifications.ts";
import { QueueEntry } from "./queue-entry.ts";
import { LEADER_CHANNEL, PROCLAIM, READ_LEADER } from "./scripts/semaphore.ts";
import { permitsAt } from "./semaphore.ts";

type LeaderReply = readonly [fence: string, value: string, expiresInMs: number] | null;

/** The elections of one client. */
export class Elections {
  readonly #context: Context;
  /** The observed elections, by key. The observers of an election share one subscription. */
  readonly #observed = new Map<string, { readonly channel: Channel; observers: number }>();

  constructor(context: Context) {
    this.#context = context;
  }

  driver(name: string): ElectionDriver {
    const key = keyOf(this.#context.connection.keyPrefix, "election", name);
    return {
      claim: (request) => this.#claim(key, request),
      leader: async (ctx) => leaderOf(await this.#read(key, ctx)),
      watch: (ctx) => this.#watch(key, ctx),
    };
  }

  #claim(key: string, request: ClaimRequest): LeaderClaim {
    const entry = new QueueEntry(this.#context, permitsAt(key), request, ["", "1", "1", request.value]);
    let version = 0;
    return {
      acquire: (ctx) => entry.acquire(ctx),
      release: () => entry.release(),
      lossAtRelease: () => entry.lossAtRelease(),
      proclaim: async (value, ctx) =>
        (await this.#context.connection.run(PROCLAIM, [key], [entry.id, value, String(++version)], undefined, ctx)) ===
        1,
    };
  }

  async #read(key: string, ctx: OperationContext): Promise<LeaderReply> {
    return (await ctx.race(this.#context.connection.run(READ_LEADER, [key], []))) as LeaderReply;
  }

  async *#watch(key: string, ctx: OperationContext): AsyncGenerator<ElectedLeader | null> {
    const { connection, ttlMs } = this.#context;
    const shared = this.#observed.get(key) ?? { channel: new Channel(connection, LEADER_CHANNEL + key), observers: 0 };
    this.#observed.set(key, shared);
    shared.observers++;
    try {
      for (;;) {
        using listener = new Listener(shared.channel, this.#context.newId());
        const reply = await this.#read(key, ctx);
        // Redis announces a leader's expiry only when a script detects it, so read the election again by the time the
        // leader is due to expire.
        const checkAt = nodeClock.now() + Math.min((reply?.[2] ?? ttlMs) + 1, ttlMs / 3);
        yield leaderOf(reply);
        await listener.next(Math.max(0, checkAt - nodeClock.now()), ctx);
      }
    } finally {
      if (--shared.observers === 0) {
        this.#observed.delete(key);
        shared.channel.close();
      }
    }
  }
}

function leaderOf(reply: LeaderReply): ElectedLeader | null {
  return reply && { fence: BigInt(reply[0]), value: reply[1] };
}
