import { prefixRange } from "../../../kv/requests.ts";
import { type RangeReader, scanAndWatch } from "../../../kv/scan-and-watch.ts";
import { checkFormat } from "../../queue/format-version.ts";
import type { KeyLimiter } from "../limits/key-limiter.ts";
import type { KeyedPromoter } from "../limits/keyed-promoter.ts";
import type { OverrideView } from "../limits/override-view.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import type { DependencyResolver } from "./dependency-resolver.ts";
import type { Resumer } from "./resumer.ts";

/** Receivers of the control signals that all workers of a task type watch. */
export interface SignalHandlers {
  readonly resolver: DependencyResolver;
  readonly limiter: KeyLimiter;
  readonly overrides: OverrideView;
  readonly promoter: KeyedPromoter;
  readonly resumer: Resumer;
  /** Called when a message or the outcome of a child has arrived for a task. */
  readonly onNotice: (id: string) => void;
  /**
   * Called with the request's value when a task's cancellation is requested, and with null when the request is deleted
   * because the task has finished.
   */
  readonly onCancellation: (id: string, request: string | null) => void;
}

/**
 * Watches the task type's signal keys and dispatches their changes until `signal` is aborted.
 * @throws QuorateError if the watch fails permanently; `MISMATCH` if the type has a newer format
 */
export async function watchControlKeys(
  typeContext: TaskTypeContext,
  { resolver, limiter, overrides, promoter, resumer, onCancellation, onNotice }: SignalHandlers,
  signal: AbortSignal,
): Promise<void> {
  const { store, keys, layout, settings, codec } = typeContext;
  let marking: Promise<unknown> | undefined;
  const cancelled = new Set<string>();
  const onReset = (): void => {
    resolver.reset();
    limiter.reset();
    overrides.reset();
    resumer.reset();
    for (const id of cancelled) onCancellation(id, null);
    cancelled.clear();
  };
  const onEvent: RangeReader["onEvent"] = ({ type, kv }) => {
    if (type === "put" && kv.key === layout.format) checkFormat(layout, kv);
    settings.observe(kv, type === "put");
    const control = keys.parseSignal(kv.key);
    switch (control?.type) {
      case "cancellation":
        if (type === "put") cancelled.add(control.id);
        else cancelled.delete(control.id);
        onCancellation(control.id, type === "put" ? kv.value : null);
        resumer.onNotice(control.id, kv, type === "put");
        break;
      case "notice":
        resumer.onNotice(control.id, kv, type === "put");
        if (type === "put") onNotice(control.id);
        break;
      case "blocked":
        if (type === "put") resolver.onBlocked(control.id, kv);
        else resolver.onUnblocked(control.id);
        break;
      case "ticket":
        limiter.onTicket(control.limitKey, kv, type === "put");
        break;
      case "delay":
        promoter.notify();
        break;
      case "override":
        overrides.onField(control.part, kv, type === "put");
        limiter.onLimits(control.part);
        break;
      case "key":
        if (control.kind === "n") limiter.onMarker(control.part, type === "put");
        else if (control.kind === "l") limiter.onSlot(control.part, kv, type === "put");
        else limiter.onWindow(control.part, kv, type === "put");
        break;
      default:
    }
  };
  const onScanned = (): void => {
    overrides.isComplete = true;
    marking ??= settings.updateMark(codec.cipher.encryption);
  };
  await scanAndWatch(store, prefixRange(keys.signals), { onReset, onEvent, onScanned }, signal);
}
