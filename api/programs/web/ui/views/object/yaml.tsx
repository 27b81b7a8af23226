// An object as YAML.

import type { KubeObject } from "../../api/kubernetes";
import { toYaml } from "../../components/diff";
import { useParams } from "../../state/location";

/** A longer text is shown without colours, which would take an element for each line. */
const COLOURED_LINES_MAX = 3000;

export function Yaml({ object }: { object: KubeObject }) {
  const { managed } = useParams();
  const text = toYaml(managed ? object : { ...object, metadata: { ...object.metadata, managedFields: undefined } });
  const lines = text.split("\n");
  return (
    <section className="code card" aria-label="YAML">
      <pre>
        {lines.length > COLOURED_LINES_MAX
          ? text
          : lines.map((line, index) => {
              const name = /^[ -]*[\w./-]+:(?= |$)/.exec(line.slice(0, 400))?.[0] ?? "";
              return (
                <span key={index}>
                  <b>{name}</b>
                  {`${line.slice(name.length)}\n`}
                </span>
              );
            })}
      </pre>
    </section>
  );
}
