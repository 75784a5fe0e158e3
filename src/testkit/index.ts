/**
 * `quorate/testing`: an in-memory cluster with virtual time, for testing applications that use Quorate.
 *
 * @example
 * ```ts
 * import { testCluster } from "quorate/testing";
 *
 * await using cluster = await testCluster({ members: 3 });
 * const q = await cluster.connect();
 * await q.kv.put("config/rate", "100");
 * cluster.leader?.crash();
 * await q.kv.get("config/rate"); // served by the remaining members
 * ```
 *
 * @packageDocumentation
 */
export type { TaskHistory } from "../work/tasks/worker/replay/history-format.ts";
export type { ReplayedStep, ReplayReport } from "../work/tasks/worker/replay/report.ts";
export { type MockTaskOptions, mockStep, mockTask } from "./mock-contexts.ts";
export { type TestClusterOptions } from "./options.ts";
export { type Party, type TestCluster, type TestConnectOptions, testCluster } from "./test-cluster.ts";
export type { TestMember } from "./test-member.ts";
export type { TestProgram } from "./test-program.ts";
export type { ClockMode } from "./test-time.ts";
export { checkWorkflow } from "./workflow/check-workflow.ts";
export { exportHistory, replayWorkflow, type WorkflowReplayOptions } from "./workflow/replay-workflow.ts";
export type {
  DefineWorkflow,
  RepeatedEffect,
  WorkflowCheckOptions,
  WorkflowOutcome,
  WorkflowReport,
} from "./workflow/types.ts";
