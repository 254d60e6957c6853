// The consoles are documents of their own, so what a guest sends never shares one with the dashboard.
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { elsewhere, send } from "../../api/http";
import { compute } from "../../api/openstack";
import type { Console as Answer, Instance } from "../../api/types";
import { words } from "../../format";
import { type Loaded, useLoad } from "../../live/load";
import { parameter, setParameter } from "../../router";
import { Button } from "../../widgets/button";
import { Await, Card, Empty } from "../../widgets/page";

/** Asks for a URL, and takes one of this server's region from it, whatever address the cloud publishes. */
async function pageOf(id: string, protocol: string): Promise<string> {
  const { url } = await send<Answer>({ method: "POST", path: `/v1/instances/${id}/consoles`, body: { protocol } });
  const { pathname, search } = new URL(url);
  return elsewhere.value ? url : pathname + search;
}

export function Console({ instance: { id, name, vm_state, task_state, generation } }: { instance: Instance }) {
  const protocol = parameter("serial") ? "serial" : "vnc";
  const running = ["active", "paused", "rescued", "resized"].includes(vm_state);
  const [page, setPage] = useState<Loaded<string>>({});
  // A move ends the session, and its URL with it.
  const place = useRef(generation);
  if (!task_state) place.current = generation;
  useEffect(() => {
    let wanted = running;
    setPage({});
    if (wanted) {
      pageOf(id, protocol).then(
        (data) => wanted && setPage({ data }),
        (error: unknown) => wanted && setPage({ error }),
      );
    }
    return () => {
      wanted = false;
    };
  }, [id, protocol, running, place.current]);
  const tools = (
    <>
      <Button onClick={() => setParameter("serial", protocol === "vnc" ? "1" : "")}>
        {protocol === "vnc" ? "Serial" : "Screen"}
      </Button>
      {page.data && (
        <a href={page.data} target="_blank" rel="noopener">
          Own window
        </a>
      )}
    </>
  );
  return (
    <Card title={protocol === "vnc" ? "Screen" : "Serial line"} tools={tools}>
      {running ? (
        <Await {...page}>
          {(url) =>
            elsewhere.value ? (
              <Empty text="The console of another region opens in its own window." />
            ) : (
              <iframe key={url} class="console" title={`Console of ${name}`} src={url} />
            )
          }
        </Await>
      ) : (
        <Empty text={`The console opens when the guest runs. Its state: ${words(task_state || vm_state)}.`} />
      )}
    </Card>
  );
}

const logLines = 2000;

export function Log({ instance: { id, vm_state } }: { instance: Instance }) {
  const [reads, setReads] = useState(0);
  const body = { "os-getConsoleOutput": { length: logLines } };
  const log = useLoad(
    () => send<{ output: string }>({ method: "POST", path: `${compute}/servers/${id}/action`, body }),
    [],
    [reads, vm_state],
  );
  const block = useRef<HTMLPreElement>(null);
  useLayoutEffect(() => block.current?.scrollTo(0, block.current.scrollHeight));
  return (
    <Card title="Console log" tools={<Button onClick={() => setReads(reads + 1)}>Read again</Button>}>
      <Await {...log}>
        {({ output }) =>
          output ? (
            // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard scrolls it
            <pre ref={block} class="log" tabIndex={0}>
              {/* biome-ignore lint/suspicious/noControlCharactersInRegex: they are the codes of a terminal */}
              {output.replace(/\x1b\[[0-9;?]*[A-Za-z]/g, "")}
            </pre>
          ) : (
            <Empty text="The guest has written nothing to its serial line." />
          )
        }
      </Await>
    </Card>
  );
}
