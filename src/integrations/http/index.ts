/** Tasks over HTTP, for programs in any language. */
export type { TaskApiAccess, TaskApiOptions, TaskApiSubmitOptions } from "./api/options.ts";
export { type TaskApi, taskApi } from "./api/task-api.ts";
export { httpHandler } from "./handler/http-handler.ts";
export type { HttpCallbackOptions, HttpHandlerOptions } from "./handler/options.ts";
