import { type Change, operands, option } from "../../api/change";
import { compute } from "../../api/openstack";
import type { PlanRequest } from "../../api/types";
import { type Values, wordsOf } from "../../widgets/field";

/** The form of new instances. Flavor, image, network and groups are ids. */
export function wishOf(values: Values) {
  const text = (name: string) => values.text(name);
  return {
    name: text("name"),
    count: Math.max(1, values.number("count")),
    flavor: text("flavor"),
    image: text("image"),
    network: text("network"),
    key: text("key"),
    zone: text("zone"),
    securityGroup: text("securityGroup"),
    serverGroup: text("serverGroup"),
    rootGiB: values.number("rootGiB"),
    tags: wordsOf(text("tags")),
    userData: text("userData"),
  };
}

export type Wish = ReturnType<typeof wishOf>;

export const planOf = (wish: Wish): PlanRequest => ({
  flavor_id: wish.flavor,
  image_id: wish.image,
  count: wish.count,
  zone: wish.zone,
  network_ids: wish.network ? [wish.network] : [],
  hints: wish.serverGroup ? { group: wish.serverGroup } : undefined,
  volumes: wish.rootGiB ? [{ size_gib: wish.rootGiB, boot: true }] : undefined,
});

const base64 = (text: string) =>
  btoa(Array.from(new TextEncoder().encode(text), (byte) => String.fromCharCode(byte)).join(""));

export function creation(wish: Wish): Change {
  const { name, count, flavor, image, network, key, zone, securityGroup, serverGroup, rootGiB, tags, userData } = wish;
  const root = { boot_index: 0, source_type: "image", destination_type: "volume", uuid: image, volume_size: rootGiB };
  const server = {
    name,
    flavorRef: flavor,
    ...(rootGiB ? { block_device_mapping_v2: [root] } : { imageRef: image }),
    networks: network ? [{ uuid: network }] : "none",
    min_count: count > 1 ? count : undefined,
    key_name: key || undefined,
    availability_zone: zone || undefined,
    security_groups: securityGroup ? [{ name: securityGroup }] : undefined,
    tags: tags.length > 0 ? tags : undefined,
    user_data: userData ? base64(userData) : undefined,
  };
  const body = { server, "os:scheduler_hints": serverGroup ? { group: serverGroup } : undefined };
  const several = count > 1 ? count : 0;
  return {
    requests: [{ method: "POST", path: `${compute}/servers`, body }],
    input: userData,
    kilonova: [
      [
        ["instance", "run", `-flavor=${flavor}`, `-image=${image}`, `-network=${network || "none"}`],
        option("-count", several),
        option("-key", key),
        option("-zone", zone),
        option("-security-group", securityGroup),
        option("-server-group", serverGroup),
        option("-root-volume", rootGiB),
        tags.map((tag) => `-tag=${tag}`),
        option("-user-data", userData && "-"),
        operands(name),
      ],
    ],
    openstack: [
      [
        ["--os-compute-api-version=2.52", "server", "create", `--flavor=${flavor}`, `--image=${image}`],
        network ? `--network=${network}` : "--no-network",
        [...option("--min", several), ...option("--max", several)],
        option("--key-name", key),
        option("--availability-zone", zone),
        option("--security-group", securityGroup),
        option("--hint", serverGroup && `group=${serverGroup}`),
        option("--boot-from-volume", rootGiB),
        tags.map((tag) => `--tag=${tag}`),
        option("--user-data", userData && "/dev/stdin"),
        operands(name),
      ],
    ],
  };
}
