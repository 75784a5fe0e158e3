// It is only compiled, with declarations, which must be able to name the inferred types of these exports.
import type { Quorate, RunningTask } from "quorate";
import type { Charge } from "./stored-union.ts";

export declare class Quantity {
  // oxlint-disable-next-line eslint/no-unused-private-class-members -- only its type is tested
  private unit: string;
  times(factor: number): Quantity;
  toJSON(): string;
}

export declare class Line {
  quantity: Quantity;
  link: URL;
  parts?: Line[];
  total(): number;
}

declare module "quorate" {
  interface StoredClasses {
    Quantity: Quantity;
  }
}

export async function main(q: Quorate) {
  const type = q.tasks.define("line", (_: null, task) => task.step("line", () => new Line()));
  const line = await type.run(null);
  line.quantity.times(2);
  line.parts?.[0]?.quantity.times(2);
  line.link satisfies string;
  // @ts-expect-error This class is not declared.
  line.total();
  return line;
}

export const declaredInput = (q: Quorate) => q.tasks.define("double", (quantity: Quantity) => quantity.times(2));
// @ts-expect-error Its link would arrive as text.
export const undeclaredInput = (q: Quorate) => q.tasks.type<Line, null>("line");
export const boundDefine = (q: Quorate) => q.tasks.define.bind(q.tasks);

export const step = <T>(task: RunningTask, run: () => T) => task.step("generic", run);
export const pair = <T>(task: RunningTask, run: () => T) =>
  task.step("generic", () => ({ value: run(), at: new Date() }));
export const charge = (task: RunningTask, run: () => Promise<Charge>) => task.step("union", run);
