import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { compileTemplate, TemplateError } from "./compile.ts";

const functions = { list: () => ["a", "b"], env: (name: string) => name, nothing: () => undefined };
const render = (text: string): string => compileTemplate("web.eta", text, Object.keys(functions)).render(functions);

function renderError(text: string): string {
  try {
    render(text);
  } catch (error) {
    assert.ok(error instanceof TemplateError, String(error));
    assert.equal(error.message.split("\n").length, 1);
    return error.message;
  }
  throw new Error(`expected a TemplateError for ${text}`);
}

describe("templates", () => {
  test("preserve line endings, including next to trimming tags and inside code", () => {
    assert.equal(render("a\r\n<%= 1 + 1 %>\r\nb\nc\rd\\r\\\r\n"), "a\r\n2\r\nb\nc\rd\\r\\\r\n");
    const template =
      "<% // note\nfor (const one of list()) {\n-%>\n\n<%= one %>\n\n<%- } _%>\n \nend <%= `x\ny`.length\n%>\n";
    assert.equal(render(template), "\na\n\nb\nend 3\n");
    assert.equal(render(template.replaceAll("\n", "\r\n")), "\r\na\r\n\r\nb\r\nend 3\r\n");
    assert.match(renderError("a\r\nb\r\n<%= nothing() %>\r\n"), /^web.eta:3: /);
  });

  test("print values without escaping, and preserve line breaks", () => {
    assert.equal(render("x <%= list()[0] %>\ny"), "x a\ny");
    assert.equal(
      render("<% for (const one of list()) { -%>\nserver <%= one %>;\n<% } -%>\nend\n"),
      "server a;\nserver b;\nend\n",
    );
    assert.equal(render('<%= "<&\'>" %>'), "<&'>");
    assert.equal(render("\\n ' ` ${x} $1"), "\\n ' ` ${x} $1");
    assert.equal(render("<%= 0 %><%= false %><%= nothing() ?? '-' %>"), "0false-");
  });

  test("report errors with the file name, the line number and the cause", () => {
    assert.match(renderError("a\nb\n<%= missing() %>"), /^web\.eta:3: missing is not defined$/);
    assert.match(renderError("a\n<%= nothing() %>"), /^web\.eta:2: cannot print undefined: add \?\? "…"/);
    assert.match(renderError("<%= list() %>"), /^web\.eta:1: cannot print an array: print individual values/);
    assert.match(renderError("<%= ({}) %>"), /^web\.eta:1: cannot print an object: print individual values/);
    assert.match(renderError("a\nb <%= list("), /^web\.eta:2: unclosed tag: close it/);
    assert.match(renderError("a\n<% if (true) { %>\nb"), /^web\.eta:\d: /);
    assert.match(renderError("a\n\n<% const 1x; %>\nb\n<%= list() %>"), /^web\.eta:3: Invalid or unexpected token$/);
    assert.match(renderError("a\n<%= list(; %>\n<%= 1 %>"), /^web\.eta:2: Unexpected token ';'$/);
  });

  test("include files from their directory, and report errors in included files", () => {
    const folder = mkdtempSync(join(tmpdir(), "quorate-template-"));
    after(() => rmSync(folder, { recursive: true }));
    writeFileSync(join(folder, "part.eta"), "part <%= list()[n] %>");
    writeFileSync(join(folder, "ill.eta"), "\n<%= nothing() %>");
    writeFileSync(join(folder, "none.eta"), "\n<%= list(");
    const make = (text: string) => compileTemplate(join(folder, "whole.eta"), text, ["list", "nothing", "n"]);
    assert.equal(make('<%~ include("part.eta", { n: 1 }) %>').render({ ...functions, n: 0 }), "part b");
    const at = (name: string) => () => make(`\n\n<%~ include("${name}") %>`).render(functions);
    assert.throws(at("ill.eta"), (error: Error) =>
      error.message.startsWith(`${join(folder, "ill.eta")}:2: cannot print`),
    );
    assert.throws(at("none.eta"), /whole\.eta:3: in an included template: unclosed tag at line 2/);
    assert.throws(at("absent.eta"), /whole\.eta:3: Could not find template/);
    assert.throws(at("../x.eta"), /whole\.eta:3: .*not in the views directory/);
  });
});
