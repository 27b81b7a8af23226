// An object as the server writes it in YAML.

import { codeOf } from "../../api/client";
import type { KubeObject } from "../../api/kubernetes";
import { useGet } from "../../api/queries";
import type { Key, ObjectYaml } from "../../api/types";
import { Loaded } from "../../components/states";
import { valueText, visible } from "../../format";
import { useParams } from "../../state/location";

/** A longer text is shown without colours, which would take an element for each line. */
const COLOURED_LINES_MAX = 3000;

export function Yaml({ of, object }: { of: Key; object: KubeObject }) {
  const { at, managed } = useParams();
  const query = useGet<ObjectYaml>("/reckon/v1/yaml", { ...of, at, managedFields: !!managed }, !at);

  // The route needs the right to history, and a server of release 0.6 lacks it.
  if ([403, 404].includes(codeOf(query.error) ?? 0)) {
    const shown = managed ? object : { ...object, metadata: { ...object.metadata, managedFields: undefined } };
    return (
      <>
        <p className="muted">This is JSON, because the server gave no YAML: {query.error?.message}</p>
        <Text text={valueText(shown)} />
      </>
    );
  }
  return (
    <Loaded query={query} what="the YAML">
      {({ yaml }) => <Text text={visible(yaml)} />}
    </Loaded>
  );
}

function Text({ text }: { text: string }) {
  const lines = text.split(/(?<=\n)/);
  return (
    <section className="code card" aria-label="YAML">
      <pre>
        {lines.length > COLOURED_LINES_MAX
          ? text
          : lines.map((line, index) => {
              const name = /^[ -]*[\w./-]+:(?=\s)/.exec(line.slice(0, 400))?.[0] ?? "";
              return (
                <span key={index}>
                  <b>{name}</b>
                  {line.slice(name.length)}
                </span>
              );
            })}
      </pre>
    </section>
  );
}
