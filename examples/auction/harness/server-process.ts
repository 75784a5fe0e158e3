// The process of one server.
import { once } from "node:events";
import { ready } from "../../methods/support/demo.ts";
import { server } from "../app/server.ts";

if (!server.listening) await once(server, "listening");
ready();
