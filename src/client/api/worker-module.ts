export * from "../../api/worker-module.ts";
