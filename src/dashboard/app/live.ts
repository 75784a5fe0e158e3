/** Hooks that keep data current by polling. */
import { useEffect, useState, useSyncExternalStore } from "react";
import type { Input, Output, QueryName } from "../server/protocol.ts";
import { type ApiError, events, type Loose, request } from "./api.ts";
import { isHeld, onHoldChange } from "./hold.ts";

export interface Live<T> {
  /** The last result. It is kept while later requests fail. */
  readonly data?: T | undefined;
  /** When `data` arrived, in Unix milliseconds. It is required, so that derived data keeps its age. */
  readonly receivedAt: number | undefined;
  readonly error?: ApiError | undefined;
}

export const NOT_LOADED: Live<never> = { receivedAt: undefined };

/** The data if the last request has succeeded. Use it for what is shown outside `Loaded`, which states the age of older data. */
export function current<T>({ data, error }: Live<T>): T | undefined {
  return error === undefined ? data : undefined;
}

export function useLive<Name extends QueryName>(
  name: Name,
  input: Loose<Input<Name>>,
  intervalMs = 2_000,
): Live<Output<Name>> {
  return usePolled(name, input, intervalMs);
}

/** After an action, a page that polls rarely does so more often, to show what becomes of a retried task. */
const QUICK_POLLS = 3;
const QUICK_MS = 2_000;

/** The polls whose last request has found the store unavailable. */
const failingPolls = new Set<() => void>();

function setFailing(poll: () => void, isFailing: boolean): void {
  if (isFailing) failingPolls.add(poll);
  else failingPolls.delete(poll);
  events.dispatchEvent(new Event("polled"));
}

function onPolled(listener: () => void): () => void {
  events.addEventListener("polled", listener);
  return () => events.removeEventListener("polled", listener);
}

export function useIsStoreDown(): boolean {
  return useSyncExternalStore(onPolled, () => failingPolls.size > 0);
}

/**
 * Polls a route, with at most one request in flight. Polling pauses while the tab is hidden. While the page is held, only
 * the first result, the first after an action, and errors are shown at once.
 */
export function usePolled<T>(name: string, input: unknown, intervalMs: number): Live<T> {
  const key = JSON.stringify([name, input]);
  const [state, setState] = useState<Live<T> & { key: string }>({ ...NOT_LOADED, key });
  useEffect(() => {
    let timer: number | undefined;
    let quickPolls = 0;
    let inFlight: AbortController | undefined;
    let isAwaited = true;
    let withheld: Partial<Live<T>> | undefined;
    const show = (result: Partial<Live<T>>): void => {
      withheld = undefined;
      isAwaited = result.error !== undefined;
      setState((last) => ({ ...(last.key === key ? last : NOT_LOADED), key, error: undefined, ...result }));
    };
    const stop = (): void => {
      window.clearTimeout(timer);
      inFlight?.abort();
    };
    const poll = (): void => {
      stop();
      inFlight = new AbortController();
      const { signal } = inFlight;
      const settle = (result: Partial<Live<T>>): void => {
        if (signal.aborted) return;
        setFailing(poll, result.error?.status === 503);
        if (isHeld() && !isAwaited && result.error === undefined) withheld = result;
        else show(result);
        const isQuick = quickPolls-- > 0 || result.error !== undefined;
        if (!document.hidden) timer = window.setTimeout(poll, isQuick ? Math.min(intervalMs, QUICK_MS) : intervalMs);
      };
      request<T>(name, input, signal).then(
        (data) => settle({ data, receivedAt: Date.now() }),
        (error: ApiError) => settle(error.isDisconnected ? { error } : { error, data: undefined }),
      );
    };
    const followAction = (): void => {
      quickPolls = QUICK_POLLS;
      [isAwaited, withheld] = [true, undefined];
      poll();
    };
    poll();
    const unsubscribe = onHoldChange(() => withheld && !isHeld() && show(withheld));
    events.addEventListener("refresh", followAction);
    document.addEventListener("visibilitychange", poll);
    return () => {
      stop();
      unsubscribe();
      setFailing(poll, false);
      events.removeEventListener("refresh", followAction);
      document.removeEventListener("visibilitychange", poll);
    };
  }, [key, intervalMs]);
  return state.key === key ? state : NOT_LOADED;
}

export interface Sample<T> {
  readonly at: number;
  readonly value: T;
}

const MAX_SAMPLES = 90;

/** The recent values of polled data, oldest first. */
export function useSamples<T>(value: T | undefined): readonly Sample<T>[] {
  const [samples, setSamples] = useState<readonly Sample<T>[]>([]);
  useEffect(() => {
    setSamples((last) => (value === undefined ? [] : [...last, { at: Date.now(), value }].slice(-MAX_SAMPLES)));
  }, [value]);
  return samples;
}
