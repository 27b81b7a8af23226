// Generates ui/api/types.ts from the OpenAPI document of Reckon's own API. An argument is another path to that document.

import { readFileSync, writeFileSync } from "node:fs";
import { compile } from "json-schema-to-typescript";

const TARGET = "ui/api/types.ts";
const DOCUMENT = process.argv[2] ?? "../../base/protocol/openapi.json";

// The library makes a numbered copy of a type for each reference that has a description, so references are given by name.
function byName(_key, value) {
  if (value?.$ref === undefined) return value;
  const { $ref, description, ...rest } = value;
  const named = { tsType: $ref.split("/").at(-1) };
  return rest.properties ? { description, allOf: [named, rest] } : { description, ...named };
}

const { schemas } = JSON.parse(readFileSync(DOCUMENT, "utf8"), byName).components;
const options = { additionalProperties: false, bannerComment: "" };
let text = "// Generated from api/base/protocol/openapi.json by 'npm run types'. Do not edit.\n";
text += '\nimport type { KubeObject } from "./kubernetes";\n';
schemas.Change.properties.object.tsType = "KubeObject";
for (const [name, schema] of Object.entries(schemas)) {
  // An embedded Kubernetes value has no type, and need not be an object.
  for (const field of [schema, ...(schema.anyOf ?? [])].flatMap((part) => Object.values(part.properties ?? {}))) {
    if (!field.type && !field.anyOf) field.tsType ??= "unknown";
  }
  text += `\n${await compile(schema, name, options)}`;
}

writeFileSync(TARGET, text);
