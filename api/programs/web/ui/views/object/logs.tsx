// A container's log, followed live. The slider chooses the run, also of a deleted pod, and dims the later lines.

import { useEffect, useLayoutEffect, useRef, useState } from "react";
import { pathAt, request, withQuery } from "../../api/client";
import { PODS, pathOf } from "../../api/kinds";
import type { KubeObject } from "../../api/kubernetes";
import { CheckField, SelectField } from "../../components/fields";
import { Failure, Notice } from "../../components/states";
import { visible } from "../../format";
import { useParams } from "../../state/location";
import { useRange } from "../../state/range";

const LINES_MAX = 2000;
const LINE_CHARS_MAX = 16_384;

interface Line {
  number: number;
  time: string;
  text: string;
}

interface Log {
  lines: Line[];
  state: "opening" | "following" | "ended";
  error?: Error;
}

async function follow(url: string, signal: AbortSignal, show: (log: Log) => void) {
  let [lines, unfinished, number] = [[] as Line[], "", 0];
  const add = (texts: string[]) => {
    const added = texts.map((line) => {
      const time = /^\d{4}-\S+Z /.exec(line)?.[0] ?? "";
      const text = line.slice(time.length, LINE_CHARS_MAX).replace(/\p{Cc}\[[\d;]*m|\r$/gu, "");
      return { number: number++, time: time.trim(), text: visible(text) };
    });
    lines = [...lines, ...added].slice(-LINES_MAX);
  };
  try {
    const reader = (await request(url, { signal, accept: "*/*" })).body?.pipeThrough(new TextDecoderStream()).getReader();
    show({ lines, state: "following" });
    for (let chunk = await reader?.read(); chunk?.value !== undefined; chunk = await reader?.read()) {
      const texts = (unfinished + chunk.value).split("\n");
      unfinished = texts.pop()?.slice(0, LINE_CHARS_MAX) ?? "";
      add(texts);
      show({ lines, state: "following" });
    }
    if (unfinished) add([unfinished]);
    show({ lines, state: "ended" });
  } catch (error) {
    if (!signal.aborted) show({ lines, state: "ended", error: error as Error });
  }
}

export function Logs({ pod }: { pod: KubeObject }) {
  const { containers = [], initContainers = [], ephemeralContainers = [] } = pod.spec ?? {};
  const names = [...containers, ...initContainers, ...ephemeralContainers].map(({ name }) => name);
  const { at = "", container = names[0], previous } = useParams();
  const [attempt, setAttempt] = useState(0);
  const query = { container, previous: !!previous, follow: !previous, timestamps: true, tailLines: LINES_MAX };
  const url = withQuery(pathAt(at, `${pathOf(PODS, pod.metadata.namespace, pod.metadata.name)}/log`), query);
  if (!pod.spec?.nodeName) return <Notice title="There is no log yet, because the pod has no node" />;
  return (
    <>
      <div className="toolbar">
        <SelectField label="Container" name="container" options={names.map((name) => [name, name])} />
        <CheckField label="Before the last restart" name="previous" />
        <button type="button" onClick={() => setAttempt(attempt + 1)}>
          Reload
        </button>
      </div>
      <Stream key={`${url} ${attempt}`} url={url} />
    </>
  );
}

function Stream({ url }: { url: string }) {
  const [{ lines, state, error }, setLog] = useState<Log>({ lines: [], state: "opening" });
  const { moment } = useRange();
  const [scroller, isAtEnd] = [useRef<HTMLElement>(null), useRef(true)];
  useEffect(() => {
    const controller = new AbortController();
    void follow(url, controller.signal, setLog);
    return () => controller.abort();
  }, [url]);
  useLayoutEffect(() => {
    if (isAtEnd.current) scroller.current?.scrollTo({ top: scroller.current.scrollHeight });
  });
  if (lines.length === 0) {
    if (error) return <Failure error={error} title="The log cannot be read" />;
    return (
      <Notice
        title={{ opening: "Loading the log…", following: "Waiting for the first line…", ended: "The log is empty" }[state]}
      />
    );
  }
  return (
    <>
      <section
        className="code card"
        aria-label="Log"
        ref={scroller}
        onScroll={({ currentTarget: { scrollTop, clientHeight, scrollHeight } }) => {
          isAtEnd.current = scrollTop + clientHeight >= scrollHeight - 8;
        }}
      >
        <pre>
          {lines.map(({ number, time, text }) => (
            <span key={number} className={moment && Date.parse(time) > moment ? "later" : undefined}>
              <time dateTime={time}>{time.slice(11, 23)}</time> {`${text}\n`}
            </span>
          ))}
        </pre>
      </section>
      <p className="more" role="status">
        {error ? `The log broke off: ${error.message}.` : state === "ended" ? "The log has ended." : "Following the log."}
        {moment && " Lines after the slider's moment are dimmed."}
      </p>
    </>
  );
}
