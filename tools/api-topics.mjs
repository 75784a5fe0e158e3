// Groups the API reference by topic, and summarizes it for the site's search.
import { ReflectionGroup } from "typedoc";

/** The entry points that have too many exports for one list. Every other entry point is a topic of its own. */
const GROUPED = ["quorate", "quorate/core"];

/** The topics in their order, each with the files or directories of src/ that declare it. The longest match applies. */
const TOPICS = {
  "Starting and connecting": ["api", "embedded", "client/connection", "server", "environment"],
  "Tasks and workers": ["work", "client/context/snooze", "client/context/unavailable", "api/worker-module"],
  "Durable steps": [
    "format/steps",
    "store/options/error-",
    "store/options/step-",
    "admin/messages",
    "admin/repair",
    "run",
  ].map((name) => `work/tasks/${name}`),
  Entities: ["entities"],
  Schedules: ["work/schedules"],
  Queues: ["queue", "forwarding", "api/interfaces", "handlers/message-", "storage/message-"].map(
    (name) => `work/${name}`,
  ),
  Topics: ["work/topics", "work/api/topic-types"],
  "Locks, elections and barriers": ["client/coordination"],
  Partitions: ["client/coordination/partitions"],
  "Counters, IDs and rate limiters": ["atomic", "counter", "sharded", "block", "snowflake", "rate"].map(
    (name) => `client/coordination/${name}`,
  ),
  "Keys, watches and sessions": ["client/kv", "client/codec", "client/session"],
  Files: ["client/files"],
  "Distributed transactions": ["transactions"],
  "Sagas and TCC": ["transactions/saga", "transactions/tcc"],
  "Service discovery": ["client/discovery"],
  "Load balancing and hashing": ["client/placement"],
  "Errors, logging and monitoring": ["error", "shared/arguments", "client/telemetry", "client/connection/diagnostics"],
  "Low-level interfaces": ["shared", "client/context", "client/connection/store", "client/connection/channel"],
};

const PREFIXES = Object.entries(TOPICS)
  .flatMap(([topic, paths]) => paths.map((path) => ({ topic, prefix: `src/${path}` })))
  .sort((a, b) => b.prefix.length - a.prefix.length);

/** Replaces TypeDoc's groups (classes, interfaces and so on) with topics. Warns about an export that has none. */
export function groupByTopic(project, logger) {
  for (const module of project.children.filter(({ name }) => GROUPED.includes(name))) {
    const groups = new Map(Object.keys(TOPICS).map((topic) => [topic, new ReflectionGroup(topic, module)]));
    for (const symbol of module.children) {
      const file = original(symbol).sources[0].fileName;
      const match = PREFIXES.find(({ prefix }) => file.startsWith(prefix));
      if (match === undefined) logger.warn(`${symbol.name} has no topic; add ${file} to tools/api-topics.mjs`);
      else groups.get(match.topic).children.push(symbol);
    }
    module.groups = [...groups.values()].filter(({ children }) => children.length > 0);
  }
}

/** Returns each export once, with its topic, URL, first paragraph and the names of its own members. */
export function summarize(project, router) {
  const entries = new Map();
  for (const module of project.children) {
    for (const group of module.groups) {
      for (const symbol of group.children.map(original)) {
        if (entries.has(symbol)) continue;
        const parts = (symbol.comment ?? symbol.signatures?.find(({ comment }) => comment)?.comment)?.summary ?? [];
        const members = (symbol.children ?? []).filter(
          ({ name, inheritedFrom }) => !inheritedFrom && name !== "constructor",
        );
        entries.set(symbol, {
          topic: module.name === "quorate" ? group.title : module.name,
          name: symbol.name,
          url: router.getFullUrl(symbol),
          summary: parts
            .map(({ text }) => text)
            .join("")
            .split("\n\n")[0],
          members: members.map(({ name }) => name),
        });
      }
    }
  }
  return [...entries.values()];
}

function original(symbol) {
  return symbol.variant === "reference" ? symbol.getTargetReflectionDeep() : symbol;
}
