import type { ComponentChildren } from "preact";
import { Button } from "./button";
import { closeDialog, show } from "./dialog";

function download(name: string, text: string) {
  const url = URL.createObjectURL(new Blob([text], { type: "application/octet-stream" }));
  Object.assign(document.createElement("a"), { href: url, download: name }).click();
  URL.revokeObjectURL(url);
}

/** Offers a file with a secret of which the servers keep no copy. */
export const offerFile = (name: string, text: string, content: ComponentChildren) =>
  show(
    `Your ${name}`,
    <>
      <p class="notice warn">You get this secret only once.</p>
      {content}
      <div class="buttons">
        <Button onClick={closeDialog}>Close</Button>
        <Button look="primary" onClick={() => download(name, text)}>
          Download
        </Button>
      </div>
    </>,
    "wide",
  );
