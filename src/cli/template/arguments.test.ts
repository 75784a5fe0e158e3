import assert from "node:assert/strict";
import { test } from "node:test";
import { compileOutputs, parsePairs } from "./arguments.ts";

test("parses source and destination pairs, and rejects invalid ones", () => {
  const pair = (source: string, destination: string) => ({ source, destination });
  assert.deepEqual(parsePairs(["a", "b"]), [pair("a", "b")]);
  assert.deepEqual(parsePairs(["a:b"]), [pair("a", "b")]);
  assert.deepEqual(parsePairs(["a:b", "c:d"]), [pair("a", "b"), pair("c", "d")]);
  assert.deepEqual(parsePairs(["a", "C:/x"]), [pair("a", "C:/x")]);
  const refused: readonly (readonly [readonly string[], RegExp])[] = [
    [["a"], /"a" is not a source and destination: use SOURCE DEST/],
    [["a", "b", "c"], /"a" is not a source and destination/],
    [["a:b:c"], /"a:b:c" is not a source and destination/],
    [["a:"], /"a:" is not a source and destination/],
    [["a:b", "c:./b"], /\.\/b is the destination of two templates/],
    [["a", "./a"], /a would overwrite itself/],
  ];
  for (const [args, message] of refused) assert.throws(() => parsePairs(args), message, args.join(" "));
  assert.throws(() => compileOutputs([pair("/no/such.eta", "b")]), /\/no\/such\.eta: does not exist/);
});
