// Removes the comparisons of messages from a released test. Error codes, values and everything else are still compared.
import { calleeOf, nodesIn } from "./syntax.mjs";

const MESSAGE = /\b(message|stderr|reason|warnings?|error|said)\b/i;

/** Returns replacements for `replaceNodes`. */
export function withoutWording({ text, body }) {
  const source = ({ start, end }) => text.slice(start, end);
  return [...nodesIn(body)].flatMap((node) => {
    const [actual, expected] = node.arguments ?? [];
    const callee = calleeOf(node);
    if (callee === "assert.match" && MESSAGE.test(source(actual))) return [[expected, "/./"]];
    if (node.key?.name === "message" && node.value?.regex !== undefined) return [[node.value, "/./"]];
    if (callee?.endsWith(".test") && actual?.property?.name === "message") return [[node, "true"]];
    if (expected === undefined || (callee !== "assert.rejects" && callee !== "assert.throws")) return [];
    if (expected.regex !== undefined || expected.name === "text") return [[expected, "/./"]];
    return (expected.properties ?? [])
      .filter(({ key }) => key?.name === "message")
      .map((part) => [part, "message: /./"]);
  });
}
