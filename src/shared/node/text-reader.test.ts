import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import { test } from "node:test";
import { type ByteSource, decodeText, readBytes, readLines, readText, readTextFile } from "./text-reader.ts";

const limit = { maxBytes: 1024, remedy: "split it" };
// U+0A0A and U+0D0A contain the bytes of LF and CR in UTF-16.
const TEXT = "Köln 😀\n\n \n\u0a0a\u0d0a\ufffd end \n";
const utf16 = (text: string): Buffer => Buffer.from(`\ufeff${text}`, "utf16le");

function chunked(bytes: Buffer, size: number): ByteSource {
  const count = Math.ceil(bytes.length / size);
  return Readable.from(Array.from({ length: count }, (_, index) => bytes.subarray(index * size, (index + 1) * size)));
}

function endless(text: string): ByteSource {
  return { [Symbol.asyncIterator]: () => ({ next: () => Promise.resolve({ value: text.repeat(100) }) }) };
}

async function linesOf(source: ByteSource): Promise<string[]> {
  const lines: string[] = [];
  for await (const line of readLines(source, "input", limit)) lines.push(line);
  return lines;
}

test("UTF-8 and UTF-16 input with LF or CRLF gives the same text, for several chunk sizes", async () => {
  for (const text of [TEXT, `${TEXT}\n \t\n`, `${TEXT}\n`.replaceAll("\n", "\r\n")]) {
    for (const bytes of [Buffer.from(text), Buffer.from(`\ufeff${text}`), utf16(text), utf16(text).swap16()]) {
      assert.equal(decodeText(bytes, "input", { keepLineEndings: true }), text);
      for (const size of [1, 2, 3, 5, 1000]) {
        assert.equal(await readText(chunked(bytes, size), "input", limit), TEXT);
        assert.deepEqual(await linesOf(chunked(bytes, size)), TEXT.split("\n").slice(0, -1));
      }
    }
  }
});

test("input may be empty, or lack the last line break", async () => {
  assert.deepEqual(await linesOf(Readable.from([])), []);
  assert.deepEqual(await linesOf(Readable.from(["a"])), ["a"]);
  assert.equal(decodeText(utf16(""), "input"), "");
});

test("undecodable input is an error that names the encoding and the line", async () => {
  const cases: [Buffer, RegExp][] = [
    [Buffer.from("a\n\nKöln\n", "latin1"), /input, line 3: not valid UTF-8.*Latin-1/],
    [Buffer.from("ö\n", "latin1"), /line 1: not valid UTF-8/],
    [Buffer.from("a\n€").subarray(0, -1), /line 2: not valid UTF-8/],
    [utf16("a\n\ud83d\n"), /line 2: not valid UTF-16LE/],
    [utf16("a\nb").swap16().subarray(0, -1), /line 2: not valid UTF-16BE/],
    [Buffer.from("abc", "utf16le"), /UTF-16 without a byte order mark/],
    [Buffer.from("fffe000061000000", "hex"), /UTF-32/],
  ];
  assert.throws(() => decodeText(Buffer.from(`${"a\n".repeat(99_999)}ö\nb\n`, "latin1"), "input"), /line 100000:/);
  for (const [bytes, message] of cases) {
    assert.throws(() => decodeText(bytes, "input"), { code: "USAGE", message });
    await assert.rejects(linesOf(chunked(bytes, 1)), { code: "USAGE", message });
  }
});

test("unbounded input is rejected when it reaches the size limit", async () => {
  await assert.rejects(readBytes(endless("y\n"), "input", limit), /over the limit of 1024 bytes \(1 KiB\); split it/);
  await assert.rejects(linesOf(endless("y")), /line 1 is over the limit/);
  await assert.rejects(linesOf(endless("\n")), /line 1: too many blank lines/);
  assert.throws(() => readTextFile("/dev/zero", limit), /over the limit/);
});

test("a file is accepted up to the size limit, and a larger one is rejected with an error that states its size", (t) => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-text-"));
  t.after(() => rmSync(directory, { recursive: true }));
  const path = join(directory, "input");
  writeFileSync(path, "x".repeat(1024));
  assert.equal(readTextFile(path, limit), "x".repeat(1024));
  writeFileSync(path, "x".repeat(2048));
  assert.throws(() => readTextFile(path, limit), /is 2048 bytes \(2 KiB\), over the limit of 1024 bytes/);
  assert.throws(() => readTextFile(directory, limit), /is a directory/);
});
