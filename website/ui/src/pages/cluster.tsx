import { Page } from "../widgets/page";

export default () => <Page title="Cluster" />;
