import assert from "node:assert/strict";
import { test } from "node:test";
import { parseConfigFile } from "./config-file.ts";
import { settingName } from "./flags.ts";
import { fileSettings } from "./sources.ts";

function read(lines: string) {
  const notes: string[] = [];
  const entries = parseConfigFile("q", `{\n"name": "a",\n${lines}\n}`, (name) => settingName(name) !== undefined);
  const settings = fileSettings(entries, "q:", false, { notify: (_level, message) => notes.push(message) });
  return { names: [...settings.keys()], ignored: notes.filter((note) => note.includes("because of the comment")) };
}

test("a setting that a comment hides stays ignored, and the warning names it and the risk", () => {
  for (const comment of ["// mTLS", "/* mTLS */", "// old, unused", "// the CA's file", "// a\r"]) {
    for (const setting of ['"trusted-ca-file": "hunter2"', '"Trusted-CA-File":"hunter2"']) {
      const { names, ignored } = read(`${comment}\n${setting},\n"log-level": "warn"`);
      assert.deepEqual(names, ["name", "log-level"]);
      assert.equal(ignored.length, 1);
      assert.match(ignored[0], /^q:4: trusted-ca-file is ignored .* any client may be able to connect\. To apply it/);
      assert.doesNotMatch(ignored[0], /hunter2/);
    }
  }
});

test("each hidden setting is named, also in a section and for a whole section", () => {
  const section = '"peer-transport-security": {\n"cert-file": "a",\n"trusted-ca-file": "b"}';
  assert.match(
    read(`// peers\n${section}`).ignored.join("\n"),
    /^q:5: peer-cert-file .*\nq:6: peer-trusted-ca-file .*$/,
  );
  const inside = read(section.replace('"trusted', '// CA\n"trusted'));
  assert.deepEqual(inside.names, ["name", "peer-cert-file"]);
  assert.match(inside.ignored.join("\n"), /^q:6: peer-trusted-ca-file .*act as a member.*$/);
});

test("no risk is claimed for another setting, or for one that is off", () => {
  for (const setting of ['"log-level": "warn"', '"client-cert-auth": false'])
    assert.match(read(`// a\n${setting}`).ignored.join(), /is ignored because of the comment before it\. To apply/);
});

test("a setting that is commented out, or follows a URL or #, is not reported", () => {
  for (const lines of ['// "trusted-ca-file": "a",', '"cors": "http://a//b",', "# a // b"]) {
    const { names, ignored } = read(`${lines}\n"log-level": "warn"`);
    assert.deepEqual([names.at(-1), ignored], ["log-level", []]);
  }
});

test("a hidden setting that is invalid does not stop the member", () => {
  assert.deepEqual(read('// a\n"trusted-ca-file": {"a": 1}').names, ["name"]);
});
