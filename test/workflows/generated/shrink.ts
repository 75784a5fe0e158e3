/** Reduces a program to a small one that still fails. */
import { type Instruction, partsOf } from "../../../src/simulator/cluster/steps/script.ts";
import type { Program } from "./program.ts";

const REQUIRED = new Set([
  "kind",
  "label",
  "name",
  "script",
  "body",
  "branches",
  "first",
  "count",
  "atCall",
  "deploys",
  "isExplicit",
  "refund",
  "charge",
  "step",
]);

/** Returns a program from which no single part can be removed. */
export async function shrink(program: Program, fails: (candidate: Program) => Promise<boolean>): Promise<Program> {
  let candidates = [...simpler(program)] as Program[];
  // After a success it continues at the same index, because the candidates before it will probably pass again.
  for (let index = 0, passed = 0; passed < candidates.length;) {
    const candidate = candidates[(index %= candidates.length)] as Program;
    if (await fails(candidate)) [program, candidates, passed] = [candidate, [...simpler(candidate)] as Program[], 0];
    else [index, passed] = [index + 1, passed + 1];
  }
  return program;
}

/** Yields copies without one element or optional field, or with an instruction replaced by one of its parts. */
function* simpler(value: unknown, minLength = 0): Generator {
  if (Array.isArray(value)) {
    if (value.length > minLength) for (const index of value.keys()) yield value.toSpliced(index, 1);
    for (const [index, item] of value.entries()) {
      for (const part of partsOf(item as Instruction)) yield value.toSpliced(index, 1, ...part);
      for (const smaller of simpler(item)) yield value.with(index, smaller);
    }
  } else if (typeof value === "object" && value !== null) {
    for (const name of Object.keys(value)) {
      const { [name]: field, ...rest } = value as Record<string, unknown>;
      if (!REQUIRED.has(name) && rest.kind !== "throw") yield rest;
      if (["count", "atCall", "attempts"].includes(name) && Number(field) > 1)
        yield { ...value, [name]: Number(field) - 1 };
    }
    for (const [name, field] of Object.entries(value)) {
      for (const smaller of simpler(field, +(name === "branches"))) yield { ...value, [name]: smaller };
    }
  }
}
