import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { formatScenario, parseScenario, type Step } from "./scenario-file.ts";

const header = [
  "# Title",
  "#",
  "# scenario 2, 5",
  "# source   a paper;",
  "#          a thread",
  "#",
  "# A write is",
  "# lost.",
];
const text = [...header, "", "cluster 3 voters", "# comment", "elect 1", "> one", "> two", "wait 1 s", ""].join("\n");
const stepsOf = (source: string): Step[] => parseScenario(source).parts.filter((part) => part.kind === "step");

describe("a scenario file", () => {
  it("parses the title, numbers, source and description from the header", () => {
    const { title, numbers, source, description } = parseScenario(text);
    assert.deepEqual(
      [title, numbers, source, description],
      ["Title", [2, 5], "a paper; a thread", "A write is\nlost."],
    );
  });

  it("parses steps with their recorded output, and formats back to the same text", () => {
    assert.deepEqual(
      stepsOf(text).map(({ line, text: step, output }) => [line, step, output]),
      [
        [10, "cluster 3 voters", []],
        [12, "elect 1", ["one", "two"]],
        [15, "wait 1 s", []],
      ],
    );
    assert.equal(
      formatScenario(parseScenario(text), ({ output }) => output),
      text,
    );
  });

  it("is rejected if the title, number, source or description is missing, or if output has no step", () => {
    const without = (line: number): string => header.filter((_, i) => i !== line).join("\n");
    assert.throws(() => parseScenario(""), /must begin with its title/);
    assert.throws(() => parseScenario(without(2)), /"Title": the header must have a line "# scenario 2, 5"/);
    assert.throws(() => parseScenario(header.slice(0, 3).join("\n")), /must have a line "# source/);
    assert.throws(
      () => parseScenario(header.slice(0, 5).join("\n")),
      /must describe how an incorrect implementation fails/,
    );
    assert.throws(
      () => parseScenario(`${header.join("\n")}\n\n> lost`),
      /line 10: recorded output must directly follow a step/,
    );
  });
});
