export * from "./app.ts";
export * from "./work.ts";
