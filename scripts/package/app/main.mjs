import * as quorate from "quorate";
import * as codec from "quorate/codec";
import * as core from "quorate/core";
import * as testing from "quorate/testing";
import useLibrary from "./library.cjs";

void useLibrary({ quorate, core, codec, testing }).then(() => console.log("done"));
