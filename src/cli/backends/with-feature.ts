/** Connects a subcommand to whichever backend `--endpoints` names. */

import type {
  CoordinationClient,
  CounterProvider,
  ReadWriteLockProvider,
  WeightedSemaphoreProvider,
  WithStatus,
} from "../../client/coordination/interfaces.ts";
import type { ServiceDiscovery } from "../../client/discovery/registry/discovery.ts";
import type { QueueProvider } from "../../core.ts";
import { searchPeersIn } from "../../shared/node/peer-dependency.ts";
import { asUsageError, type Connector, createCommandContext, withQuorate } from "../client-options.ts";
import { backendOf, timeoutOf, unsupportedOn, valueOf } from "../client-settings.ts";
import { backendSettingsOf, rethrowWithFlags } from "./settings.ts";
import { FEATURES, type Feature } from "./table.ts";

interface FullClient
  extends CoordinationClient,
    ReadWriteLockProvider,
    WeightedSemaphoreProvider,
    CounterProvider,
    QueueProvider {
  readonly services: ServiceDiscovery;
}

export type ClientWith<F extends Feature> = Pick<WithStatus<FullClient>, F | "capabilities" | "close">;

/** Like `withQuorate`, for a subcommand that needs one feature. A backend without it is rejected before connecting. */
export function withFeature<F extends Feature>(feature: F): Connector<ClientWith<F>> {
  return async (terminal, command, options, run) => {
    const backend = backendOf(command, terminal);
    if (backend === null) return await withQuorate(terminal, command, options, run);
    if (!backend.features.includes(feature)) throw unsupportedOn(backend, FEATURES[feature]);
    const surroundings = createCommandContext(terminal, command);
    const call = { timeoutMs: timeoutOf(valueOf(command, terminal, "commandTimeout")) };
    // Without --ttl, the backend's default applies, which is longer on Consul.
    const ttlMs = command.getOptionValueSource("ttl") === "default" ? undefined : options.ttlMs;
    searchPeersIn(process.cwd());
    let q: ClientWith<F> | undefined;
    try {
      const settings = backendSettingsOf(command, terminal, backend);
      q = (await backend
        .connect(backend.url, {
          ...settings,
          ...(ttlMs === undefined ? {} : { sessionTtlMs: ttlMs }),
          ...(options.signal === undefined ? {} : { signal: options.signal }),
        })
        .catch((error: unknown) => rethrowWithFlags(error, settings.user?.password))) as ClientWith<F>;
      return await run({ ...surroundings, q, call });
    } catch (error) {
      throw asUsageError(error);
    } finally {
      await q?.close();
    }
  };
}
