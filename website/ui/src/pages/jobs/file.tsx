// A job file, with its mistakes and its plan answered while one types.
import { useState } from "preact/hooks";
import { type Change, perform } from "../../api/change";
import { ApiError, get, query, send } from "../../api/http";
import { put } from "../../api/rest";
import type { JobPlan, JobSource, JobSpec, Problem } from "../../api/types";
import { counted } from "../../format";
import { useLoad } from "../../live/load";
import { go, href, parameter } from "../../router";
import { Button } from "../../widgets/button";
import { CopyAs } from "../../widgets/copy";
import { linesOf, pairsOf, TextArea, Values } from "../../widgets/field";
import { Await, Card, Empty, Failure, Page } from "../../widgets/page";
import { TextOrFile } from "../../widgets/textfile";
import { jobPath } from "./parts";
import { Plan } from "./plan";

interface Source {
  text: string;
  /** Lines of the form NAME=VALUE. */
  variables: string;
  /** The variables that had values which those lines lack. Their defaults must not take over unnoticed. */
  needed: string[];
}

/** The file that a job was submitted with, or an empty one. */
async function readSource(job: string): Promise<Source> {
  const source: JobSource = job ? await get<JobSource>(`${jobPath(job)}/source`) : {};
  const lines: string[] = [];
  const needed = [...(source.omitted ?? [])];
  for (const [name, value] of Object.entries(source.variables ?? {})) {
    const line = `${name}=${value}`;
    if (pairsOf(line)[name] === value) lines.push(line);
    else needed.push(name);
  }
  return { text: source.text ?? "", variables: lines.join("\n"), needed };
}

const example = `job "example" {
  group "web" {
    count  = 2
    flavor = "m1.tiny"
    image  = "kilonova-guest"

    network "private" {}

    # An update changes one slot, and waits for your promotion.
    update {
      canary           = 1
      min_healthy_time = "2s"
    }
  }
}
`;

const typingPause = 300;

async function readPlan({ text, variables, needed }: Source, signal: AbortSignal) {
  await new Promise((resolve) => setTimeout(resolve, typingPause));
  const missing = needed.filter((name) => text.includes(name) && !(name in pairsOf(variables)));
  if (missing.length) throw new Error(`Give these variables their values again: ${missing.join(", ")}.`);
  const parse = put("/v1/job-file", { text, variables: pairsOf(variables) });
  const { name, job } = await send<{ name: string; job: JobSpec }>({ ...parse, signal });
  return { name, job, plan: await send<JobPlan>({ ...put(`${jobPath(name)}/plan`, job), signal }) };
}

type Planned = Awaited<ReturnType<typeof readPlan>>;

/** With the check index the servers refuse anything but the plan that was shown. */
const submission = ({ text, variables }: Source, { name, job, plan }: Planned): Change => ({
  requests: [put(jobPath(name) + query({ check_index: plan.check_index }), job)],
  input: text,
  kilonova: [["job", "run", `-check-index=${plan.check_index}`, linesOf(variables).map((pair) => `-var=${pair}`), "-"]],
});

function Mistakes({ error }: { error: unknown }) {
  const problems = error instanceof ApiError ? (error.body as { errors?: Problem[] } | undefined)?.errors : undefined;
  if (!problems?.length) return <Failure error={error} />;
  return (
    <div class="notice bad" role="alert">
      <strong>The file has {counted(problems.length, "mistake")}.</strong>
      <ul>
        {problems.map(({ path, message }) => (
          <li key={path + message}>
            {path && <code>{path}</code>} {message}
          </li>
        ))}
      </ul>
    </div>
  );
}

export function JobFile() {
  const job = parameter("job");
  const loaded = useLoad(() => readSource(job), [], [job]);
  return <Await {...loaded}>{(submitted) => <Editor key={job} submitted={submitted} />}</Await>;
}

function Editor({ submitted }: { submitted: Source }) {
  const [initial, setInitial] = useState(submitted);
  const [source, setSource] = useState(initial);
  const [state, setState] = useState<{ busy?: boolean; error?: unknown }>({});
  const blank = !source.text.trim();
  const { data, error } = useLoad(async (signal) => (blank ? undefined : readPlan(source, signal)), ["jobs"], [source]);
  const planned = error ? undefined : data;

  const type = ({ currentTarget }: { currentTarget: HTMLFormElement }) => {
    const values = new Values(currentTarget);
    setSource({ ...source, text: values.text("text"), variables: values.text("variables") });
    setState({});
  };
  const fillExample = () => {
    const filled = { ...source, text: example };
    setInitial(filled);
    setSource(filled);
  };
  const run = async () => {
    if (!planned || state.busy) return;
    setState({ busy: true });
    try {
      await perform(submission(source, planned));
      go(href("jobs", planned.name));
    } catch (failure) {
      setState({ error: failure });
    }
  };
  return (
    <Page title={parameter("job") ? `Run a new version of ${parameter("job")}` : "Run a job file"}>
      <div class="columns">
        <form key={initial} class="card" onInput={type}>
          <TextOrFile label="Job file" name="text" rows={20} defaultValue={initial.text} />
          <TextArea
            label="Variables"
            name="variables"
            rows={2}
            hint="A NAME=VALUE on each line."
            defaultValue={initial.variables}
          />
        </form>
        <Card title="What it would do" tools={<small>Nothing is changed yet</small>}>
          {blank ? (
            <Empty text="Paste or choose a file, and its plan appears here.">
              <Button onClick={fillExample}>Begin with an example</Button>
            </Empty>
          ) : (
            <div aria-live="polite">
              {error ? <Mistakes error={error} /> : <Await data={planned}>{(answer) => <Plan {...answer} />}</Await>}
            </div>
          )}
          <Mistakes error={state.error} />
          {planned && (
            <>
              <div class="buttons">
                <Button look="primary" rule="kilonova:jobs:run" onClick={run}>
                  Run {planned.name}
                </Button>
              </div>
              <details>
                <summary>As a command</summary>
                <CopyAs change={submission(source, planned)} />
              </details>
            </>
          )}
        </Card>
      </div>
    </Page>
  );
}
