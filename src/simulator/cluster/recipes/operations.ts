/** What programs do, by the names that plans have for it. */
import type { UseName } from "../plan/recipe-plan.ts";
import { goOnWithSagas, useSagas } from "../transactions/saga-operations.ts";
import { lookAfterPlaces, useTransfers } from "../transactions/transfer-operations.ts";
import { consume, useLines, useQueue } from "../work/queue-operations.ts";
import { runSchedules, useSchedules, workOnTicks } from "../work/schedule-operations.ts";
import { useTasks, workOnTasks } from "../work/task-operations.ts";
import type { Role, Use } from "./client-context.ts";
import {
  useAtomicValue,
  useBarrier,
  useCounter,
  useDoubleBarrier,
  useHighRateCounter,
  useIds,
  useLatch,
} from "./counter-operations.ts";
import {
  observeElection,
  useElection,
  useMultiLock,
  useMutex,
  useRankedElection,
  useReadWriteLock,
  useSemaphore,
} from "./lock-operations.ts";

/** Again and again. */
export const uses: { readonly [name in UseName]: Use } = {
  mutex: useMutex,
  "multi-lock": useMultiLock,
  "read-write lock": useReadWriteLock,
  semaphore: useSemaphore,
  election: useElection,
  "ranked election": useRankedElection,
  counter: useCounter,
  "high-rate counter": useHighRateCounter,
  "atomic value": useAtomicValue,
  barrier: useBarrier,
  "double barrier": useDoubleBarrier,
  latch: useLatch,
  ids: useIds,
  queue: useQueue,
  lines: useLines,
  tasks: useTasks,
  schedules: useSchedules,
  transfers: useTransfers,
  sagas: useSagas,
};

/** Beside, all their lives. */
export const roles: { readonly [name in UseName]?: readonly Role[] } = {
  election: [observeElection],
  queue: [consume("mail")],
  lines: [consume("lines")],
  tasks: [workOnTasks],
  schedules: [runSchedules, workOnTicks],
  transfers: [lookAfterPlaces],
  sagas: [goOnWithSagas],
};
