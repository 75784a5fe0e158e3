/** Maps the operation names in a plan to their implementations. */
import { startEntityWorkers, useEntities } from "../entities/operations.ts";
import type { OperationName } from "../plan/recipe-plan.ts";
import { callOwners, ownPartitions } from "../routing/operations.ts";
import { useScenarios, workOnScenarios } from "../steps/scenarios/operations.ts";
import { TASK_TYPES } from "../steps/script.ts";
import { useWorkflows, workOnWorkflows } from "../steps/workflow-operations.ts";
import { resumeSagas, useSagas } from "../transactions/saga-operations.ts";
import { registerParticipants, useTransfers } from "../transactions/transfer-operations.ts";
import { recoverSubmissions } from "../work/feature-operations.ts";
import { useGroups, workOnGroups } from "../work/group-operations.ts";
import { useOutages, workThroughOutages } from "../work/outage-operations.ts";
import { consume, useMessageGroups, useQueue } from "../work/queue-operations.ts";
import { runSchedules, useSchedules, workOnTicks } from "../work/schedule-operations.ts";
import { useTasks, workOnTasks } from "../work/task-operations.ts";
import { useTenants, workOnTenants } from "../work/tenant-operations.ts";
import { useUniqueKeys, workOnUniqueTasks } from "../work/unique-operations.ts";
import type { BackgroundJob, Operation } from "./client-context.ts";
import {
  useAtomicValue,
  useBarrier,
  useCounter,
  useCounterConcurrently,
  useDoubleBarrier,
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
import { useRateLimiters } from "./rate-operations.ts";

/** The operations that each client runs in a loop. */
export const operations: { readonly [name in OperationName]: Operation } = {
  mutex: useMutex,
  "multi-lock": useMultiLock,
  "read-write lock": useReadWriteLock,
  semaphore: useSemaphore,
  election: useElection,
  "ranked election": useRankedElection,
  counter: useCounter,
  "high-rate counter": useCounterConcurrently,
  "atomic value": useAtomicValue,
  barrier: useBarrier,
  "double barrier": useDoubleBarrier,
  latch: useLatch,
  ids: useIds,
  routing: callOwners,
  entities: useEntities,
  "rate limiters": useRateLimiters,
  queue: useQueue,
  lines: useMessageGroups,
  tasks: useTasks,
  outages: useOutages,
  unique: useUniqueKeys,
  groups: useGroups,
  tenants: useTenants,
  schedules: useSchedules,
  transfers: useTransfers,
  sagas: useSagas,
  workflows: useWorkflows,
  scenarios: useScenarios,
};

/** The background jobs that run alongside each operation, for as long as the client's incarnation. */
export const backgroundJobs: { readonly [name in OperationName]?: readonly BackgroundJob[] } = {
  election: [observeElection],
  routing: [ownPartitions],
  entities: [startEntityWorkers],
  queue: [consume("mail")],
  lines: [consume("lines")],
  tasks: [workOnTasks, runSchedules, recoverSubmissions],
  schedules: [runSchedules, workOnTicks],
  transfers: [registerParticipants],
  outages: [workThroughOutages],
  unique: [workOnUniqueTasks],
  groups: [workOnGroups],
  tenants: [workOnTenants],
  sagas: [resumeSagas],
  scenarios: [workOnScenarios],
  workflows: [...TASK_TYPES.map(workOnWorkflows), runSchedules, recoverSubmissions],
};
