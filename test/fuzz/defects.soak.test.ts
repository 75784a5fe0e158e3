/** Inserts defects that no seed input triggers, and checks that the fuzzer finds and classifies each. */
import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { type Finding, fuzz } from "./engine/fuzz.ts";
import { missingTools } from "./engine/tools.ts";

/**
 * Without coverage guidance, the fuzzer would almost never match four specific bytes. Each bit has its own comparison,
 * because guessing a whole byte takes millions of inputs on some seeds.
 */
const BIT_COMPARISONS = [11, 22, 33, 44].flatMap((byte, at) =>
  Array.from({ length: 8 }, (_, bit) => `(bytes[${at}] & ${1 << bit}) === ${byte & (1 << bit)}`),
);

/** For each target: a file, the text that the defect is inserted before, and the condition that triggers it. */
const SITES = {
  hpack: ["hpack/decoder.ts", "const fields:", ["bytes.length >= 4", ...BIT_COMPARISONS].join(" && ")],
  http2: ["http2/connection.ts", "const { openStream }", "type > 100"],
  log: ["persistence/replay.ts", "group.apply(record);", "record.epoch > 100"],
  snapshot: ["state-machine/loader.ts", "if (chunk.length - offset >= length)", "length > 1000"],
} as const;

const DEFECTS: readonly (readonly [title: string, target: keyof typeof SITES, code: string, Finding, RegExp])[] = [
  ["a crash behind four specific bytes", "hpack", "null.planted", "crash", /TypeError.*planted/],
  ["a crash that the connection catches", "http2", "null.planted", "crash", /TypeError.*planted/],
  ["an endless loop behind checksums", "log", "for (;;) {}", "hang", /libFuzzer: timeout/],
  ["a buffer of a declared length", "snapshot", "new Uint8Array(length)", "allocation", /FINDING: allocation/],
  [
    "a growing heap",
    "snapshot",
    "for (const all = []; ; ) all.push(Array(1e5).fill(0.5))",
    "allocation",
    /out.of.memory/,
  ],
];

const skip = missingTools();
for (const [title, target, code, finding, report] of DEFECTS) {
  test(`the fuzzer finds ${title}`, { skip }, async (t) => {
    const directory = mkdtempSync(join(tmpdir(), "quorate-fuzz-defect-"));
    t.after(() => rmSync(directory, { recursive: true }));
    const [site, anchor, condition] = SITES[target];
    const edit = (file: string, source: string): string => {
      if (!file.endsWith(site)) return source;
      assert.ok(source.includes(anchor), `${file} no longer contains "${anchor}": update SITES`);
      return source.replace(anchor, `if (${condition}) { ${code}; } ${anchor}`);
    };
    const hangSeconds = finding === "hang" ? 5 : 120;
    const result = await fuzz(target, { directory, inputs: 10_000_000, hangSeconds, edit, signal: t.signal });
    assert.equal(result.finding, finding, result.report);
    assert.match(result.report, report);
    assert.ok(
      readdirSync(directory).some((file) => /^(crash|timeout|oom)-/.test(file)),
      "the input was not saved",
    );
    t.diagnostic(`found after ${result.inputs} inputs`);
  });
}
