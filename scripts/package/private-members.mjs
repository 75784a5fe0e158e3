// Compiles the #private members of the server's internal classes to ordinary properties.
//
// V8 treats a private field as a computed key, and only its last compiler tier inlines writes to one. A member reaches
// that tier after many thousands of requests. The client's classes and those with credentials keep their private
// members, because applications print them.
import { requireTool } from "./project.mjs";

const INTERNAL = /\/src\/(server|shared\/collections|shared\/grpc|shared\/wire)\/.*\.ts$/;
const EXCLUDED = /\/member\/(access\/|sharing\/|thread\/(embedded-store|worker-script))/;

export const plainPrivateMembers = {
  name: "plain-private-members",
  transform: { filter: { id: { include: INTERNAL, exclude: EXCLUDED }, code: "this.#" }, handler: lowerPrivateMembers },
};

/** @param {string} code TypeScript in which no property name starts with `$_` */
export function lowerPrivateMembers(code, id) {
  if (code.includes("$_"))
    throw new Error(`${id} contains "$_", which the build reserves for private members: rename it`);
  const edits = [];
  const visit = (node, names) => {
    if (typeof node !== "object" || node === null) return;
    if (node.body?.type === "ClassBody") {
      names = new Map([...names, ...namesOf(node)]);
      // Without the first write of `undefined`, V8 knows the field's type and whether it is constant.
      const redundant = redundantFields(node.body.body);
      for (const { start, end } of redundant) edits.push({ start, end, text: "" });
      node = [node.superClass, node.body.body.filter((member) => !redundant.includes(member))];
    } else if (node.type === "PrivateIdentifier") {
      edits.push({ start: node.start, end: node.end, text: names.get(node.name) });
    } else if (node.left?.type === "PrivateIdentifier") {
      throw new Error(`${id} uses "#${node.left.name} in", which the build does not support: use instanceof`);
    }
    for (const child of Object.values(node)) visit(child, names);
  };
  visit(requireTool("rolldown/parseAst").parseAst(code, { lang: "ts" }), new Map());
  edits.sort((a, b) => a.start - b.start);
  const parts = edits.map(({ start, text }, index) => code.slice(edits[index - 1]?.end ?? 0, start) + text);
  return parts.join("") + code.slice(edits.at(-1)?.end ?? 0);
}

/** A subclass may use the same private names as its base class. */
function namesOf({ id, start, superClass, body }) {
  const suffix = superClass ? `$${id?.name ?? start}` : "";
  return body.body.filter(isPrivate).map(({ key }) => [key.name, `$_${key.name}${suffix}`]);
}

/** Fields without an initializer that the constructor always assigns. */
function redundantFields(members) {
  const statements = members.findLast(({ kind }) => kind === "constructor")?.value.body.body ?? [];
  const assigned = statements
    .map(({ expression }) => (expression?.operator === "=" ? expression.left : {}))
    .filter(({ object, property }) => object?.type === "ThisExpression" && property.type === "PrivateIdentifier")
    .map(({ property }) => property.name);
  return members.filter((member) => isPrivate(member) && member.value === null && assigned.includes(member.key.name));
}

function isPrivate({ key }) {
  return key?.type === "PrivateIdentifier";
}
