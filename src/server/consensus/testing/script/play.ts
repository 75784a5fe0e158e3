/** Runs a scenario's steps in order and records the engines' output. */

import { commands } from "./commands.ts";
import { describeDifference } from "./diff.ts";
import { expectations } from "./expectations.ts";
import type { ProtocolFormat } from "./format.ts";
import { raftFormat } from "./raft-format.ts";
import { formatScenario, type Scenario, ScriptError, type Step } from "./scenario-file.ts";
import { ScriptedCluster } from "./scripted-cluster.ts";
import { parseSetup } from "./setup.ts";

/** The protocols that scenarios can be written for. */
const formats: ReadonlyMap<string, ProtocolFormat> = new Map([["raft", raftFormat]]);

export interface PlayResult {
  /** The output of each step that completed. */
  readonly outputs: ReadonlyMap<Step, readonly string[]>;
  /** The step that could not run or whose expectation failed. Null if the scenario ran to the end. */
  readonly failure: { readonly step: Step; readonly error: Error } | null;
}

export function play(scenario: Scenario): PlayResult {
  const outputs = new Map<Step, readonly string[]>();
  const player = new Player();
  for (const step of scenario.parts) {
    if (step.kind === "comment") continue;
    try {
      outputs.set(step, player.execute(step.text));
    } catch (error) {
      if (!(error instanceof Error)) throw error;
      return { outputs, failure: { step, error } };
    }
  }
  return { outputs, failure: null };
}

/**
 * Returns a printable report of the output differences and the failed step, or null if the run matched the recording.
 */
export function describeFailures(scenario: Scenario, { outputs, failure }: PlayResult): string | null {
  const problems: string[] = [];
  for (const [step, output] of outputs) {
    const difference = describeDifference(step.output, output);
    if (difference !== null) problems.push(`line ${step.line}: ${step.text}\n${difference}`);
  }
  if (failure !== null) problems.push(`line ${failure.step.line}: ${failure.step.text}\n${failure.error.message}`);
  if (problems.length === 0) return null;
  return `${scenario.title}\n${scenario.description}\n\n${problems.join("\n\n")}\n`;
}

/** Returns the scenario file's text with the new output. Steps that did not run keep their recorded output. */
export function rewrite(scenario: Scenario, { outputs }: PlayResult): string {
  return formatScenario(scenario, (step) => outputs.get(step) ?? step.output);
}

class Player {
  #format: ProtocolFormat = raftFormat;
  #cluster: ScriptedCluster | null = null;

  /** Runs one step and returns its output lines. */
  execute(line: string): readonly string[] {
    const engine = /^engine (?<name>\w+)$/.exec(line)?.groups?.["name"];
    const setup = /^cluster (?<setup>.+)$/.exec(line)?.groups?.["setup"];
    if (engine !== undefined) {
      const format = formats.get(engine);
      if (format === undefined)
        throw new ScriptError(`unknown engine ${engine}, expected one of: ${[...formats.keys()].join(", ")}`);
      this.#format = format;
      return [];
    }
    if (setup !== undefined) {
      this.#cluster = new ScriptedCluster(this.#format, parseSetup(setup));
      this.#cluster.runUntilIdle();
      // Discard the output of the bootstrap.
      this.#cluster.transcript.take();
      return [];
    }
    const cluster = this.#cluster;
    if (cluster === null)
      throw new ScriptError("a scenario must create a cluster first, for example: cluster 3 voters");
    const statement = /^expect (?<statement>.+)$/.exec(line)?.groups?.["statement"];
    if (statement === undefined) return runCommand(cluster, line);
    expectations.execute(cluster, statement);
    return [];
  }
}

function runCommand(cluster: ScriptedCluster, line: string): readonly string[] {
  const isQuiet = line.startsWith("quiet ");
  const { command, slots } = commands.parse(isQuiet ? line.slice("quiet ".length) : line);
  const detail = isQuiet ? "none" : (command.detail ?? "all");
  cluster.transcript.detail = detail;
  const before = cluster.statuses();
  command.run(cluster, slots);
  cluster.runUntilIdle();
  if (detail !== "none") return cluster.transcript.take();
  return describeChanges(before, cluster.statuses());
}

/**
 * Returns one line for each member whose status changed, such as `3: leader in epoch 2, last index 2, commit 2`.
 * Appends the membership if that changed.
 */
function describeChanges(
  before: ReturnType<ScriptedCluster["statuses"]>,
  after: ReturnType<ScriptedCluster["statuses"]>,
): string[] {
  const lines: string[] = [];
  for (const [id, { text, members }] of after) {
    const changed = members !== "" && members !== before.get(id)?.members;
    if (changed || text !== before.get(id)?.text) lines.push(`${id}: ${text}${changed ? `, ${members}` : ""}`);
  }
  return lines;
}
