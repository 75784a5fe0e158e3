/** The file reader of examples/import, with files as people and spreadsheets save them. */
import "./example-imports.ts";
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";

const { pagesOf, writeCatalogue } = await import("../../examples/import/catalogue.ts");

function fileOf(t, content = "") {
  const folder = mkdtempSync(join(tmpdir(), "quorate-catalogue-"));
  t.after(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, "catalogue.csv"), content);
  return join(folder, "catalogue.csv");
}

const read = (t, content) => pagesOf(fileOf(t, content), t.signal)(0, 100);

test("columns are found by name, whatever the line ends, the spaces and the empty rows", async (t) => {
  const text = '\ufeffCents, SKU ,note,Category\r\n\r\n1200, P1 ,12" pan,books\n,,,\r\n"0",P2,,"toys, games"';
  for (const encoding of ["utf8", "utf16le"]) {
    assert.deepEqual(
      (await read(t, Buffer.from(text, encoding))).map(({ product }) => product),
      [
        { sku: "P1", category: "books", cents: 1200 },
        { sku: "P2", category: "toys, games", cents: 0 },
      ],
    );
  }
});

test("a bad row has its line and its cause, and the others are read", async (t) => {
  const problems = {
    'P1,books,"1,200"': /the price is "1,200"/,
    "P2,books,": /the price is ""/,
    "P3,books,1.200": /the price is "1.200"/,
    "P4,books,1,200": /4 fields/,
    "P5,books": /2 fields/,
    "Total,,2400": /category is empty/,
    "P6,jard\xedn,5": /not UTF-8/,
  };
  const text = ["sku,category,cents", "", ...Object.keys(problems), "P7,books,450"].join("\r\n");
  const rows = await read(t, Buffer.from(text, "latin1"));
  for (const [at, problem] of Object.values(problems).entries()) {
    assert.equal(rows[at].line, at + 3);
    assert.match(rows[at].problem, problem);
  }
  assert.deepEqual(rows.at(-1), { line: 10, product: { sku: "P7", category: "books", cents: 450 } });
});

test("a file that cannot be read is refused with the cause", async (t) => {
  for (const [text, message] of [
    ['"sku";"category";"cents"\nP1;books;5', /line 1: the header is .*sku.*;.*commas as separators/],
    ["sku,category,price\nP1,books,5", /the header is "sku,category,price"; it must have the columns/],
    ['sku,category,cents\nP1,"books,5\n', /Quote Not Closed/],
    ["", /is empty/],
  ]) {
    await assert.rejects(read(t, text), { name: "NonRetryableError", message });
  }
  await assert.rejects(pagesOf(`${fileOf(t)}.absent`, t.signal)(0, 1), { code: "ENOENT" });
});

test("consecutive pages open the file once, and any other page starts at its row", async (t) => {
  const file = fileOf(t);
  await writeCatalogue(file, 25);
  const [readPage, afterCrash] = [pagesOf(file, t.signal), pagesOf(file, t.signal)];
  const skus = async (page) => (await page).map(({ product }) => product.sku);
  assert.deepEqual(await skus(afterCrash(20, 2)), ["P21", "P22"]);
  assert.deepEqual(await skus(afterCrash(20, 2)), ["P21", "P22"]);
  assert.deepEqual(await skus(readPage(0, 2)), ["P1", "P2"]);
  writeFileSync(file, "");
  assert.equal((await readPage(2, 20)).length, 20);
  assert.deepEqual(await skus(readPage(22, 20)), ["P23", "P24", "P25"]);
});
