/** Continues a trace in a child. Each process uses the OpenTelemetry SDK that the application has registered in it. */
import type { Carrier } from "../../client/telemetry/carrier.ts";
import { EMPTY_CONTEXT, guarded, registry, runIn } from "../../client/telemetry/registry.ts";

interface Provider {
  getDelegate?(): Provider;
  forceFlush?(): Promise<void>;
}

/** Returns the active span and baggage as headers. */
export function activeTrace(): Carrier | undefined {
  const { context, propagation } = registry();
  if (context === undefined || propagation === undefined) return undefined;
  const headers = {};
  guarded(() => propagation.inject(context.active(), headers, { set: Reflect.set }));
  return headers;
}

export function continueTrace<T>(headers: Carrier | undefined, run: () => T): T {
  if (headers === undefined) return run();
  const getter = { keys: Object.keys, get: (carrier: Carrier, key: string) => carrier[key] };
  return runIn(guarded(() => registry().propagation?.extract(EMPTY_CONTEXT, headers, getter)) ?? EMPTY_CONTEXT, run);
}

/** Exports what the SDK has buffered, because an application's shutdown code does not run in a child. Never rejects. */
export async function flushTelemetry(): Promise<void> {
  const { trace, metrics } = registry();
  const providers = [trace, metrics] as readonly (Provider | undefined)[];
  await Promise.allSettled(providers.map(async (each) => await (each?.getDelegate?.() ?? each)?.forceFlush?.()));
}
