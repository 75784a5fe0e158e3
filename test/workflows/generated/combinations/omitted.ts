/** The methods and properties that are not dimensions, by reason. */
const BY_REASON: Record<string, Record<string, string>> = {
  "Every run uses it": {
    Tasks: "type",
    TaskType: "submit handle work workBatch length list count counts stages page",
    TaskHandle: "status",
    TaskWorker: "ended on",
    TaskInBatch: "complete",
  },
  "Its options or fields are the dimensions": {
    TaskType: "setLimits",
    TaskHandle: "reschedule",
  },
  "It is drawn with the call or option that it belongs to": {
    TaskType: "resume",
    TaskWorker: "resume",
  },
  "It is drawn with the member of RunningTask that has its name": {
    TaskInBatch: "dependencies checkpoint progress heartbeat guard effect log",
    BatchContext: "heartbeat",
  },
  "It is another name for what is drawn": {
    Tasks: "define",
    SubmitOptions: "runAt",
    RescheduleOptions: "runAt",
    TaskReceiveOptions: "timeoutAt",
    TaskDefinition: "start",
  },
  "It only calls the method of each type in turn": {
    Tasks: "list count cancelAll purge erase pauseKey resumeKey",
  },
  "The simulator's workload for groups draws it": {
    RunningTask: "group",
    TaskHandle: "group",
  },
  "It only reads or reports, so no other feature can depend on it": {
    Tasks: "types",
    TaskType: "name isPaused limits workers workerCount",
    TaskHandle: "type id duplicate step",
    TaskWorker: "running counts concurrency isPaused off",
    RunningTask: "id attempt fence signal state info",
    RunningStep: "key signal attempt",
    ChildHandle: "type id",
    TaskRequest: "id value",
    TaskInBatch: "id attempt fence signal state input info",
    BatchContext: "signal",
  },
};

export const OMITTED: readonly string[] = Object.values(BY_REASON).flatMap((owners) =>
  Object.entries(owners).flatMap(([owner, members]) => members.split(" ").map((member) => `${owner}.${member}`)),
);
