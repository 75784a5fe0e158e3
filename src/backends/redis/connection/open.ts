import type { OperationContext } from "../../../client/context/operation-context.ts";
import { connectWithTimeout } from "../../../client/drivers/connect.ts";
import { isTransient } from "../../../client/drivers/policy/failure-policy.ts";
import type { Clock } from "../../../environment.ts";
import { logOf } from "../../../shared/arguments/warning.ts";
import { clientClock } from "../../../shared/node/clock.ts";
import type { RedisConnection } from "./connection.ts";
import { isNotReady } from "./errors.ts";
import type { Link } from "./link.ts";
import type { RedisOptions, RedisTarget } from "./options.ts";
import { probeScripts } from "./probe.ts";
import { RoutedConnection } from "./routed-connection.ts";
import { unsafeSettings } from "./settings.ts";
import { clientSource, type Source, urlSource } from "./source.ts";
import { LinkPool } from "./topology.ts";

const RETRY_MS = 100;

/** Connects within the connect timeout, checks that scripts can run, and warns about unsafe server settings. */
export async function openConnection(
  target: RedisTarget,
  options: RedisOptions = {},
  clock: Clock = clientClock(),
): Promise<RedisConnection> {
  const isClient = typeof target === "object" && target !== null && !(target instanceof URL);
  const source = isClient ? clientSource(target, options) : await urlSource(target, options);
  return connectWithTimeout(source.name, options, async (ctx, note) => {
    for (;;) {
      try {
        return await attempt(clock, source, options, ctx);
      } catch (error) {
        if (!isNotReady(error)) throw error;
        note(error);
        await ctx.sleep(RETRY_MS);
      }
    }
  });
}

async function attempt(
  clock: Clock,
  source: Source,
  options: RedisOptions,
  ctx: OperationContext,
): Promise<RedisConnection> {
  const opened: { close(): void }[] = [];
  const closeAll = (): void => {
    for (const resource of opened) resource.close();
  };
  ctx.onEnd(closeAll);
  try {
    const topology = await source.discover((dial) => {
      ctx.throwIfDone();
      const pool = new LinkPool(dial);
      opened.push(pool);
      return pool;
    });
    opened.push(topology);
    const link = (): Link => topology.pool.get(topology.addressOf());
    await probeScripts(link(), source.keyPrefix).catch(async (error: unknown) => {
      if (!source.routesByKey || !isTransient(error)) throw error;
      // The node of the probe's key may be the only one that is down.
      await link()
        .read("EVAL", "return 1", "0")
        .catch(() => Promise.reject(error as Error));
    });
    const unsafe = options.checkSettings === false ? [] : await unsafeSettings(link, source.keyPrefix);
    if (unsafe.length > 0) {
      logOf(clock).warnOnce(
        `${link().server} can lose a held lock: ${unsafe.join("; ")}. To accept this, pass checkSettings: false.`,
        "QUORATE_REDIS_SETTINGS",
      );
    }
    return new RoutedConnection(topology, source.name, source.keyPrefix);
  } catch (error) {
    closeAll();
    throw error;
  }
}
