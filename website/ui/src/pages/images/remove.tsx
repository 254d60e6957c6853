import { type Image, image } from "../../api/openstack";
import { deletion } from "../../api/rest";
import { askDelete } from "../../widgets/dialog";
import { Uses } from "../../widgets/inventory";

export const askRemove = ({ id, name }: Image) =>
  askDelete(
    `the image ${name || id}`,
    deletion(`${image}/images`, id, "image"),
    "Its data is lost. Instances that were made from it keep running.",
    <Uses kind="image" id={id} />,
  );
