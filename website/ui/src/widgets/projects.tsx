import { me } from "../api/session";
import { parameter, setParameter } from "../router";

/** Reports whether an administrator has asked for the items of all projects. */
export const isEverywhere = () => me().admin && parameter("projects") === "all";

export const AllProjects = () =>
  me().admin && (
    <label class="check">
      <input
        type="checkbox"
        checked={isEverywhere()}
        onChange={() => setParameter("projects", isEverywhere() ? "" : "all")}
      />{" "}
      All projects
    </label>
  );
