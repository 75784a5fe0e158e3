import assert from "node:assert/strict";
import { test } from "node:test";
import { compactChunks } from "../scripts/package/compact.mjs";
import { requireTool } from "../scripts/package/project.mjs";

async function compact(source) {
  const { output } = await requireTool("rolldown").build({
    input: "source",
    plugins: [{ resolveId: (id) => id, load: () => source }, compactChunks()],
    write: false,
    output: { minify: { compress: false, codegen: { removeWhitespace: false } } },
  });
  return output[0].code;
}

const evaluate = async (code) => (await import(`data:text/javascript,${encodeURIComponent(code)}`)).default;

test("stack traces keep their names, while variables and private fields lose theirs", async () => {
  const code = await compact(`export default class Worker {
    #longField = "é😀 #claim";
    #tick = () => this.#claim(this.#longField);
    #claim(longParameter) {
      const inner = () => new Error(longParameter);
      return #claim in this && inner();
    }
    run() { return this.#tick(); }
  }`);
  assert.doesNotMatch(code, /longField|longParameter/);
  const Worker = await evaluate(code);
  assert.deepEqual(Object.getOwnPropertyNames(Worker.prototype), ["constructor", "run"]);
  assert.match(
    new Worker().run().stack,
    /^Error: é😀 #claim\n +at inner .*\n +at #claim .*\n +at #tick .*\n +at Worker.run /,
  );
});

test("literals and operators keep their meaning", async () => {
  const source = `export default (a, b) => [
    "x = ( y )", /x = ( y )/.source, \` , \${a} = \${{ b }.b} ;\n\t( \${\` : \${a}\`} \`,
    a - -b, a + +b, a++ === b, a ? .5 : b, a / /=/.source.length, typeof a,
  ];`;
  assert.deepEqual((await evaluate(await compact(source)))(1, 2), (await evaluate(source))(1, 2));
});

test("the comments that instruct an application's bundler are kept", async () => {
  const code = await compact(`export const table = /* @__PURE__ */ build();
    export const load = (name) => import(/* webpackIgnore: true */ /* @vite-ignore */ name);`);
  for (const text of ["@__PURE__", "webpackIgnore: true", "@vite-ignore"]) assert.ok(code.includes(text), text);
});
