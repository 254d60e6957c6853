import { ApiError, expired, ownRoot, send } from "../api/http";
import { identity } from "../api/openstack";
import { post } from "../api/rest";
import { me } from "../api/session";
import { ask } from "../widgets/dialog";
import { Input, type Values } from "../widgets/field";
import { report } from "./notes";

async function changePassword(values: Values) {
  const user = { original_password: values.text("old"), password: values.text("new") };
  try {
    await send({ ...post(`${identity}/users/${me().user.id}/password`, { user }), checksPassword: true }, ownRoot);
  } catch (error) {
    if (!(error instanceof ApiError && error.status === 401)) throw error;
    await send({ method: "GET", path: "/session" }, ownRoot); // an ended session has the same status
    throw new Error("The current password is wrong, or the user is locked.");
  }
}

export const askPassword = () =>
  ask({
    title: "Change your password",
    verb: "Change",
    body: (
      <>
        <Input label="Current password" name="old" type="password" autocomplete="current-password" required />
        <div class="pair">
          <Input label="New password" name="new" type="password" autocomplete="new-password" required />
          <Input label="New password again" name="again" type="password" autocomplete="new-password" required />
        </div>
        <p>All your sessions and tokens end, so you have to log in again.</p>
      </>
    ),
    mistake: (values) => values.text("new") !== values.text("again") && "The two new passwords differ.",
    // "Copy as" never shows what follow sends.
    change: (values) => ({
      requests: [],
      follow: () => changePassword(values),
      kilonova: [["user", "password"]],
      openstack: [["user", "password", "set"]],
    }),
    done: () => {
      report("Your password is changed.", "good");
      expired.value = true;
    },
  });
