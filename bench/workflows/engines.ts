/** Registers the workflows with each engine. A process loads only the library that it measures. */
import { once } from "node:events";
import { createServer } from "node:http2";
import { importPeer, post, untilUp } from "../peers.ts";
import { defineWorkflows, type Flow, type Input, increment, type Result, type WorkflowName } from "./definitions.ts";
import { httpUrl, type Ports, postgresUrl, routeTo, type Subject } from "./plan.ts";

const CONCURRENCY = 128;
const RECEIVE_TIMEOUT_SECONDS = 120;
/** With DBOS's default of a second, its queue would only measure that interval. */
const DBOS_POLL_MS = 10;

export interface Engine {
  /** Starts a workflow, and waits for its result. */
  run(name: WorkflowName, input: Input): Promise<Result>;
  /** Sends 1 to a `wait` workflow. */
  send(id: string): Promise<unknown>;
  /** Sends `n` to a `requests` workflow, and returns the reply. */
  request(id: string, n: number): Promise<number>;
  /** Counts Quorate's revisions, DBOS's writing transactions or the syncs of Restate's log. */
  commits(): Promise<number>;
}

export function startEngine(subject: Subject, ports: Ports): Promise<Engine> {
  return { quorate, restate, dbos }[subject.engine](ports, subject);
}

async function quorate(ports: Ports, { server, typeOptions = {}, isInCaller }: Subject): Promise<Engine> {
  const q = await untilUp(async () =>
    server === "postgres"
      ? (await import("quorate/postgres")).connect(postgresUrl(routeTo(ports, "client")))
      : (await import("quorate")).connect(httpUrl(routeTo(ports, "client"))),
  );
  const child = q.tasks.define("child", increment, typeOptions);
  const types = defineWorkflows((name, run) =>
    q.tasks.define(
      name,
      (input: Input, task) =>
        run(input, {
          step: (step, act) => task.step(step, act),
          receive: () => task.receive<number>("go"),
          children: (inputs) => Promise.all(inputs.map((each, i) => task.call(`child ${i}`, child, each))),
          child: (each) => task.call(`child ${each.n}`, child, each),
          async answer() {
            const received = await task.receiveRequest<number, number>("ask");
            await received.reply(received.value);
          },
        }),
      typeOptions,
    ),
  );
  for (const type of [child, ...Object.values(types)]) type.start({ concurrency: CONCURRENCY, eagerStart: false });
  // The package of `--against` may lack `run()`.
  const usesRun = isInCaller === true && typeof child.run === "function";
  return {
    run: async (name, input) =>
      usesRun ? types[name].run(input, { id: input.id }) : (await types[name].submit(input, { id: input.id })).result(),
    request: (id, n) => types.requests.handle(id).request<number>("ask", n),
    send: (id) => types.wait.handle(id).send("go", 1),
    commits: async () => (await q.store.txn({ compare: [], success: [], failure: [] })).header.revision,
  };
}

interface RestateSdk {
  service(definition: object): object;
  workflow(definition: object): object;
  createEndpointHandler(options: object): () => void;
  readonly RestatePromise: { all(calls: readonly Promise<Result>[]): Promise<Result[]> };
}

interface RestateContext {
  readonly run: Flow["step"];
  promise(name: string): Promise<number> & { resolve(value: number): Promise<void> };
  serviceClient(service: object): { run(input: Input): Promise<Result> };
}

async function restate(ports: Ports): Promise<Engine> {
  const sdk = await importPeer<RestateSdk>("@restatedev/restate-sdk");
  const child = sdk.service({
    name: "child",
    handlers: { run: (_: RestateContext, input: Input) => increment(input) },
  });
  const workflows = defineWorkflows((name, run) =>
    sdk.workflow({
      name,
      handlers: {
        go: (context: RestateContext, value: number) => context.promise("go").resolve(value),
        async ask(context: RestateContext, n: number) {
          await context.promise(`ask ${n}`).resolve(n);
          return await context.promise(`reply ${n}`);
        },
        run: (context: RestateContext, input: Input) =>
          run(input, {
            step: (step, act) => context.run(step, act),
            receive: () => context.promise("go"),
            children: (inputs) => sdk.RestatePromise.all(inputs.map((each) => context.serviceClient(child).run(each))),
            child: (each) => context.serviceClient(child).run(each),
            answer: async (n) => context.promise(`reply ${n}`).resolve(await context.promise(`ask ${n}`)),
          }),
      },
    }),
  );
  const handler = sdk.createEndpointHandler({ services: [child, ...Object.values(workflows)] });
  await once(createServer({ maxSessionMemory: 100 }, handler).listen(ports.handlers, "127.0.0.1"), "listening");
  const ingress = httpUrl(routeTo(ports, "client"));
  await untilUp(() => post(`${httpUrl(ports.admin)}/deployments`, { uri: httpUrl(routeTo(ports, "handlers")) }));
  await untilUp(() => post(`${ingress}/child/run`, { n: 0 }));
  return {
    run: (name, input) => post<Result>(`${ingress}/${name}/${input.id}/run`, input),
    send: (id) => post(`${ingress}/wait/${id}/go`, 1),
    request: (id, n) => post(`${ingress}/requests/${id}/ask`, n),
    async commits() {
      const metrics = await (await fetch(`${httpUrl(ports.peer)}/metrics`)).text();
      return Number(/wal_synced\w*\{[^}]*db="log-server"[^}]*\} (\d+)/.exec(metrics)?.[1]);
    },
  };
}

type DbosWorkflow = (input: Input) => Promise<Result>;

interface Dbos {
  setConfig(config: object): void;
  launch(): Promise<void>;
  registerWorkflow(run: DbosWorkflow, options: object): DbosWorkflow;
  withNextWorkflowID(id: string, start: () => Promise<Result>): Promise<Result>;
  registerQueue(name: string, options: object): Promise<unknown>;
  startWorkflow(
    workflow: DbosWorkflow,
    options: object,
  ): (input: Input) => Promise<{ getResult(options: object): Promise<Result> }>;
  setEvent(key: string, value: number): Promise<void>;
  getEvent(id: string, key: string, timeoutSeconds: number): Promise<number>;
  runStep(act: () => Promise<Input>, options: object): Promise<Input>;
  recv(topic: string, timeoutSeconds: number): Promise<number>;
  send(id: string, message: number, topic: string): Promise<void>;
}

async function dbos(ports: Ports, { isInCaller }: Subject): Promise<Engine> {
  const { DBOS } = await importPeer<{ DBOS: Dbos }>("@dbos-inc/dbos-sdk");
  const { Pool } = await import("pg");
  const url = postgresUrl(routeTo(ports, "client"));
  const pool = new Pool({ connectionString: url, max: 1, idleTimeoutMillis: 0 });
  const child = DBOS.registerWorkflow(increment, { name: "child" });
  const enqueue = async (workflow: DbosWorkflow, input: Input): Promise<Result> => {
    const handle = await DBOS.startWorkflow(workflow, { queueName: "bench", workflowID: input.id })(input);
    return await handle.getResult({ pollingIntervalMs: DBOS_POLL_MS });
  };
  const flow: Flow = {
    step: (name, act) => DBOS.runStep(act, { name }),
    receive: () => DBOS.recv("go", RECEIVE_TIMEOUT_SECONDS),
    children: (inputs) => Promise.all(inputs.map((input) => child(input))),
    child: (input) => child(input),
    answer: async (n) => DBOS.setEvent(`reply ${n}`, await DBOS.recv("ask", RECEIVE_TIMEOUT_SECONDS)),
  };
  const workflows = defineWorkflows((name, run) => DBOS.registerWorkflow((input) => run(input, flow), { name }));
  await untilUp(() => pool.query("SELECT"));
  DBOS.setConfig({
    name: "bench",
    applicationVersion: "1",
    systemDatabaseUrl: url,
    logLevel: "error",
    runAdminServer: false,
    enableOTLP: false,
  });
  await DBOS.launch();
  if (isInCaller !== true) await DBOS.registerQueue("bench", { minPollingIntervalMs: DBOS_POLL_MS });
  return {
    run: (name, input) =>
      isInCaller === true
        ? DBOS.withNextWorkflowID(input.id, () => workflows[name].call(undefined, input))
        : enqueue(workflows[name], input),
    async request(id, n) {
      await DBOS.send(id, n, "ask");
      return await DBOS.getEvent(id, `reply ${n}`, RECEIVE_TIMEOUT_SECONDS);
    },
    send: (id) => DBOS.send(id, 1, "go"),
    commits: async () => Number((await pool.query("SELECT pg_snapshot_xmax(pg_current_snapshot()) AS id")).rows[0].id),
  };
}
