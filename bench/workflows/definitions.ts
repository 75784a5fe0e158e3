/** The workflows, which are the same on every engine. */

export interface Result {
  readonly n: number;
}

export interface Input extends Result {
  readonly id: string;
  /** The expected `n` of the result. */
  readonly count: number;
  readonly text: string;
}

/** An engine's durable operations. */
export interface Flow {
  step(name: string, act: () => Promise<Input>): Promise<Input>;
  receive(): Promise<number>;
  children(inputs: readonly Input[]): Promise<readonly Result[]>;
  child(input: Input): Promise<Result>;
  /** Receives the request with this number, and replies with its value. */
  answer(n: number): Promise<unknown>;
}

export type WorkflowName = "steps" | "wait" | "fan" | "children" | "requests";
type Workflow = (input: Input, flow: Flow) => Promise<Result>;

/** Callbacks for the end of the first step of `wait` and `requests`, by workflow ID. */
export const onFirstStep: Map<string, () => void> = new Map();

export async function increment(value: Input): Promise<Input> {
  return { ...value, n: value.n + 1 };
}

export function defineWorkflows<T>(define: (name: WorkflowName, run: Workflow) => T): Record<WorkflowName, T> {
  return {
    steps: define("steps", steps),
    wait: define("wait", wait),
    fan: define("fan", fan),
    children: define("children", children),
    requests: define("requests", requests),
  };
}

async function steps(input: Input, flow: Flow): Promise<Result> {
  let value = input;
  for (let i = 0; i < input.count; i++) value = await flow.step(`step ${i}`, () => increment(value));
  return value;
}

async function wait(input: Input, flow: Flow): Promise<Result> {
  const value = await flow.step("charge", () => increment(input));
  onFirstStep.get(value.id)?.();
  const n = value.n + (await flow.receive());
  return await flow.step("ship", () => increment({ ...value, n }));
}

async function fan(input: Input, flow: Flow): Promise<Result> {
  const results = await flow.children(Array.from({ length: input.count }, () => input));
  return { n: results.reduce((sum, { n }) => sum + n, 0) };
}

async function children(input: Input, flow: Flow): Promise<Result> {
  let { n } = input;
  for (let i = 0; i < input.count; i++) ({ n } = await flow.child({ ...input, n }));
  return { n };
}

async function requests(input: Input, flow: Flow): Promise<Result> {
  await flow.step("open", () => increment(input));
  onFirstStep.get(input.id)?.();
  for (let n = 0; n < input.count; n++) await flow.answer(n);
  return { n: input.count };
}
