/** The route table, from which the OpenAPI document is generated too. */
import { CALLBACK } from "../handler/callback-route.ts";
import { REQUEST, SEND } from "./message-routes.ts";
import type { Route } from "./route.ts";
import { STREAM } from "./stream-route.ts";
import { CANCEL, STATUS, SUBMIT } from "./task-routes.ts";

export const ROUTES: readonly Route[] = [SUBMIT, STATUS, CANCEL, SEND, REQUEST, STREAM, CALLBACK];
