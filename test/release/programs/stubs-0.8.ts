/** Stubs and wrappers of the calls that take `errors`, as a user of 0.8 writes them. `types.test.ts` only compiles this file. */
import { httpParticipant, type Quorate, type TaskOptions, type Tasks, type TaskType } from "quorate";
import { ProcessTask, type ProcessTaskOptions, QuorateModule } from "quorate/nestjs";

class Declined extends Error {}
/** Has the shape of `spyOn` in Jest and Vitest. */
declare function spy<F extends (...args: never[]) => unknown>(
  real: F,
): { mockImplementation(fake: (...args: Parameters<F>) => ReturnType<F>): void };
declare function audit(options?: TaskOptions): void;
declare const q: Quorate;
declare const fake: TaskType<unknown, unknown>;
declare const decorator: MethodDecorator;

spy(q.tasks.type.bind(q.tasks)).mockImplementation((_name: string, _options?: TaskOptions) => fake);
export function forward(...args: Parameters<Tasks["type"]>) {
  audit(args[1]);
  return q.tasks.type(...args);
}
export const extend = (options: Parameters<Tasks["type"]>[1]) =>
  q.tasks.type("a", { ...options, errors: [...(options?.errors ?? []), Declined] });
export const names = (options: Parameters<Tasks["type"]>[1]) => options?.errors?.map(({ name }) => name);

export const Process = (name: string, options?: Parameters<typeof ProcessTask>[1]) =>
  ProcessTask(name, { ...options, errors: [...(options?.errors ?? []), Declined] });
export const annotated: typeof ProcessTask = (_name: string, _options?: ProcessTaskOptions) => decorator;
export const inferred: typeof ProcessTask = (name, options) => {
  audit(options);
  return ProcessTask(name, { ...options, errors: [...(options?.errors ?? []), Declined] });
};
export const register: typeof QuorateModule.registerTask = (...types) => {
  for (const type of types) if (typeof type !== "string") audit(type);
  return QuorateModule.registerTask(...types);
};
export const participant: typeof httpParticipant = (name, url, options) => httpParticipant(name, url, options);
