// Generated from the Go package api by `make docs`. DO NOT EDIT.

/** A time in the format of RFC 3339, or "" for none. */
export type Time = string;

/** Member is an agent in the gossip pool. */
export interface Member {
  name: string;
  addr: string;
  role: string;
  status: string;
  tags: Record<string, string>;
}

/** Leader is the server that leads the cluster. */
export interface Leader {
  id: string;
  /** of RPC */
  addr: string;
}

/** Self describes the server that answers. */
export interface Self {
  server_id: string;
  region: string;
  version: string;
  leader: boolean;
  leader_id: string;
  leader_addr: string;
  applied_index: number;
  commit_index: number;
  last_contact_ms: number;
  /** of Raft */
  stats: Record<string, string>;
  duties: Duty[];
}

/** Duty is the state of one of the leader's duties. */
export interface Duty {
  name: string;
  running: boolean;
  runs: number;
  last_error: string;
}

/** Authority is the CA of a project. */
export interface Authority {
  /** its certificate */
  pem: string;
  /** in PEM */
  crl: string;
}

/** IssuedCertificate is a certificate of a project's CA. */
export interface IssuedCertificate {
  /** a UUID, whose bits are the serial number */
  id: string;
  name: string;
  usage: string;
  user_id: string;
  pem: string;
  created_at: string;
  not_after: string;
  revoked_at: string | null;
}

/** IssueRequest asks a project's CA for a certificate. */
export interface IssueRequest {
  /** in PEM; its key, DNS names and IP addresses count */
  csr: string;
  /** "" is the common name in CSR */
  name?: string;
  /** client, server or signing; "" is client */
  usage?: string;
  /** 0 is 365 */
  days?: number;
  /** User is the name or id of the holder; "" is the caller. A client certificate is revoked when its holder loses
   * access to the project. Only managers and administrators may name one. */
  user?: string;
}

/** BundleCertificate is the answer to POST /v1/aws/certificate: the certificate that bundles of images are
 * encrypted for. The first request makes it. */
export interface BundleCertificate {
  pem: string;
}

/** List is a list of strings. Structs hold a pointer to it, so that programs can compare them with ==. */
export type List = string[];

/** Backup is a backup of an instance with all its disks, of a volume that no guest used, or of the cloud. */
export interface Backup {
  id: string;
  /** instance, volume or cloud */
  kind: string;
  /** SourceID and SourceName are those of the instance or volume, or the cluster's id and region. */
  source_id: string;
  source_name: string;
  /** InstanceID and InstanceName repeat SourceID and SourceName for an instance. */
  instance_id: string;
  instance_name: string;
  project_id: string;
  target: string;
  /** its name; "" for a backup that a user has asked for */
  policy: string;
  /** Status is creating, available, failed, cancelled, damaged, missing or deleting. */
  status: string;
  error: string;
  /** Consistency is that of the file systems: stopped, frozen, or crash as after a power cut. */
  consistency: string;
  disks: number;
  /** of the disks */
  size_bytes: number;
  /** of their parts that are not zero */
  data_bytes: number;
  /** LostFiles counts the images and objects that a backup of the cloud lacks, because no server had their data. */
  lost_files: number;
  created_at: Time;
  verifying: boolean;
  verified_at: Time;
  /** UpkeepError says why the last verification or deletion among the source's backups has failed. */
  upkeep_error: string;
  /** LeftOut names the disks of the instance that the backup lacks: ephemeral disks, and volumes by id. */
  left_out?: List;
  /** Kept says why the backup does not expire, if its instance has lost its disks since. */
  kept?: string;
}

/** BackupRequest asks for a backup. */
export interface BackupRequest {
  instance_id: string;
  /** "" is the default */
  target?: string;
}

/** BackupRestoreRequest restores a backup to a new instance with a name, in place, or to a new volume. */
export interface BackupRestoreRequest {
  name?: string;
  /** "" is the old flavor */
  flavor_id?: string;
  /** Networks has the id of the new network by the id or name of an old one; "" leaves its interfaces out. */
  networks?: Record<string, string>;
  /** of all disks; "" keeps the old types */
  volume_type?: string;
  zone?: string;
  /** for administrators; "" is the token's */
  project_id?: string;
  /** leaves the new instance off */
  stopped?: boolean;
  /** InPlace overwrites the disks of the stopped instance of which the backup was made. */
  in_place?: boolean;
  /** InstanceID names another instance for InPlace, whose restore from this backup has broken off. */
  instance_id?: string;
  /** Volume is the name of a new volume that gets one disk. It takes VolumeType, Zone and ProjectID. */
  volume?: string;
  /** Disk counts from 0, which is the root disk. It may be nil if the backup has only one. */
  disk?: number;
}

/** BackupRestore is a restore that has begun. The instance's operations show its progress, or the volume's status. */
export interface BackupRestore {
  instance_id: string;
  volume_id?: string;
  /** of those operations */
  request_id: string;
  /** how a new instance or volume differs from the old one */
  notes: string[];
}

/** BackupKeep counts the backups of an instance that stay: the last ones, and the newest one in each of so many
 * hours, days, weeks, months and years that have one. */
export interface BackupKeep {
  last?: number;
  hourly?: number;
  daily?: number;
  weekly?: number;
  monthly?: number;
  yearly?: number;
}

/** BackupPolicySpec says when instances are backed up, and which of those backups stay. */
export interface BackupPolicySpec {
  cron: string;
  /** "" is UTC */
  time_zone?: string;
  keep: BackupKeep;
  /** "" follows the default */
  target?: string;
  /** selects instances; "" selects all */
  tag?: string;
  /** also the cloud and detached volumes; for administrators */
  all_projects?: boolean;
  /** Exclude has the ids of instances and volumes that the policy leaves out. Administrators may also give the
   * ids of hosts and projects. */
  exclude?: List;
}

/** BackupPolicy is a policy with the state of its instances. */
export interface BackupPolicy extends BackupPolicySpec {
  id: string;
  name: string;
  project_id: string;
  next_run: Time;
  /** that it selects */
  instances: number;
  /** that it selects by themselves */
  volumes: number;
  /** Pending counts the backups that are due, and have not failed since they became so. */
  pending: number;
  /** instances, volumes, and the cloud */
  overdue: number;
  /** OverdueInstances has up to 100 of them. Only administrators see those of other projects. */
  overdue_instances: OverdueInstance[];
  /** Skipped counts the sources that are due and cannot be backed up, and SkippedInstances has up to 100 of them. */
  skipped: number;
  skipped_instances?: OverdueInstance[];
  /** Expiring and Dropped are only in the answer to a change. They count the backups that will expire because of it,
   * and the instances and volumes that the policy has ceased to cover. */
  expiring?: number;
  dropped?: number;
}

/** OverdueInstance is an instance, or another source, whose backup has failed or is late. */
export interface OverdueInstance {
  /** as in Backup */
  kind: string;
  id: string;
  name: string;
  last_backup: Time;
  reason: string;
}

/** CloudRestoreRequest chooses a backup of the cloud. */
export interface CloudRestoreRequest {
  /** the newest backup up to this time; zero is the newest one */
  at?: Time;
  /** "" is any that the server has */
  target?: string;
  /** AllowDamaged accepts a backup in which the data of images or objects is damaged. An empty cluster accepts
   * such a backup without it. */
  allow_damaged?: boolean;
  /** Replace accepts that the cluster has instances, volumes or buckets, and loses all changes since the backup. */
  replace?: boolean;
}

/** CloudRestore is the result of a restore of the cloud. */
export interface CloudRestore {
  backup_id: string;
  created_at: Time;
  /** of the restored state */
  index: number;
  instances: number;
  /** of images and objects, which the servers lacked */
  files: number;
  /** such files that the backup lacks, or has with damage */
  missing: number;
  /** KeptState is the id under which the servers keep the replaced state. It is "" if they could not keep it. */
  kept_state: string;
  /** Running counts the operations that ran at the time of the backup. Most of them have failed. */
  running_operations: number;
  /** Damaged describes up to 100 backups and files that the restore has passed over. */
  damaged?: List;
}

/** LostRestoreRequest asks for the next step in the restore of all that was on fenced hosts. */
export interface LostRestoreRequest {
  dry_run?: boolean;
  /** Begun has the ids that earlier answers had as LostRestoring. Their restores are not begun again. */
  begun?: string[];
}

/** LostRestore is a lost instance or volume. */
export interface LostRestore {
  /** instance or volume */
  kind: string;
  id: string;
  name: string;
  project_id: string;
  status: string;
  note: string;
  backup_id: string;
  backup_at: Time;
  /** of the operations that restore an instance */
  request_id: string;
}

/** Bucket is a bucket of the object storage. */
export interface Bucket {
  name: string;
  project_id: string;
  created_at: Time;
}

/** BucketObject is an object in a bucket. */
export interface BucketObject {
  key: string;
  /** in bytes */
  size: number;
  modified_at: Time;
  /** Version is empty in a bucket without versioning. */
  version?: string;
  /** the key has a later version */
  superseded?: boolean;
  /** it has no data, and hides the earlier versions */
  delete_marker?: boolean;
}

/** BucketPage has objects whose keys begin with a prefix, in the order of the keys. */
export interface BucketPage {
  /** Enabled or Suspended, if the bucket has versions */
  versioning?: string;
  /** goes with Marker in a list of versions */
  version_marker?: string;
  objects: BucketObject[];
  /** each stands for the keys that are equal up to the next slash */
  folders: string[];
  /** of the next page, if there is one */
  marker?: string;
}

/** Capacity says how many more instances fit. The numbers are alternatives: they do not add up. */
export interface Capacity {
  /** of the state that was counted */
  index: number;
  flavors: FlavorCapacity[];
  /** a count was cut short */
  partial: boolean;
}

/** FlavorCapacity is the room for one flavor in one zone. */
export interface FlavorCapacity {
  flavor_id: string;
  flavor: string;
  zone: string;
  count: number;
  /** Limit is what ends first: a resource class such as MEMORY_MB, the name of a filter, or "quota". */
  limit: string;
  /** more may fit */
  partial: boolean;
}

/** Failover says what the loss of each host or zone would mean for its instances. */
export interface Failover {
  /** of the state that was examined */
  index: number;
  /** host or zone */
  by: string;
  /** Survives is set if all domains were examined, and all their instances are movable. */
  survives: boolean;
  /** the fullest first */
  domains: FailureDomain[];
  /** the time ran out, so domains are missing */
  partial: boolean;
}

/** FailureDomain is a host or a zone, with the number of its instances of each kind. */
export interface FailureDomain {
  name: string;
  movable: number;
  no_room: number;
  data_unreachable: number;
  blocked: number;
  need_fencing: number;
  lose_disks: number;
  instances: FailoverInstance[];
}

/** FailoverInstance says whether an instance could be evacuated if its host were lost. */
export interface FailoverInstance {
  id: string;
  name: string;
  /** Verdict is movable, no_room, data_unreachable, or blocked if the evacuation would be refused. */
  verdict: string;
  /** the new host */
  to?: string;
  /** that refuses the nearest host */
  filter?: string;
  reason?: string;
  /** an evacuation needs proof that the host is off */
  needs_fencing: boolean;
  /** it has a local root disk or ephemeral disks */
  loses_disks: boolean;
  restart: Restart;
}

/** Restart says whether the cluster would start an instance on another host if its own were lost. */
export interface Restart {
  restarts: boolean;
  /** why it would not */
  reason?: string;
  /** NeedsOperator says that it waits until someone has fenced the host, which has no automatic fence agent. */
  needs_operator?: boolean;
  /** it would get new local disks */
  loses_disks?: boolean;
}

/** Certificate is an X.509 certificate with which a project verifies the signatures of images. */
export interface Certificate {
  id: string;
  name: string;
  subject: string;
  issuer: string;
  not_before: string;
  not_after: string;
  /** SHA-256, in hexadecimal digits */
  fingerprint: string;
  pem: string;
  created_at: string;
}

/** CertificateRequest is a certificate to store. */
export interface CertificateRequest {
  /** a UUID; "" is a new one */
  id?: string;
  /** "" is the common name of its subject */
  name?: string;
  pem: string;
}

/** Chunk is the part of a disk that begins at the byte Index * ChunkSize. */
export interface Chunk {
  index: number;
  sha256: string;
}

/** ChunkPage lists chunks by rising index. It leaves out those that have only zeros, so it may be empty. */
export interface ChunkPage {
  chunks: Chunk[];
  /** the index from which to ask again; 0 after the last page */
  next: number;
}

/** Error is an error response of the agent. */
export interface Error {
  /** not found, conflict, invalid, forbidden, unavailable, ... */
  kind: string;
  message: string;
  request_id: string;
}

/** Clock is the clock of a server. */
export interface Clock {
  time: Time;
  /** the server was holding deletions by time */
  was_held: boolean;
}

/** ConsoleRequest asks for a console of an instance. */
export interface ConsoleRequest {
  /** vnc, spice or serial */
  protocol: string;
  read_only: boolean;
}

/** Console has the URLs of a console. Anyone who has one of them can use the console. */
export interface Console {
  /** for RevokeConsole */
  id: string;
  /** page for a browser */
  url: string;
  websocket_url: string;
  read_only: boolean;
  /** no session begins after it */
  expires_at: string;
}

/** RDPConsole says where a host offers the screen of a guest. The user needs an account on that host. */
export interface RDPConsole {
  host: string;
  port: number;
  /** what an RDP client sends first, to choose the guest */
  preconnection: string;
}

/** Distribution is a cloud image that `kilonova image create` knows by a short name. */
export interface Distribution {
  name: string;
  /** the beginning of both URLs, which a mirror replaces */
  root: string;
  url: string;
  sums_url: string;
  disk_format: string;
  min_disk_gib: number;
  min_ram_mib: number;
  properties: Record<string, string>;
}

/** DNSZone is a domain in which projects may publish the names of instances and floating IPs. */
export interface DNSZone {
  /** not in requests */
  name?: string;
  /** ids, or "*" for all */
  projects: string[];
  name_servers?: string[];
}

/** DNSRecord has the addresses of a port or a floating IP under a name. */
export interface DNSRecord {
  name: string;
  addresses: string[];
  /** of the port or floating IP */
  source_id: string;
  project_id: string;
  /** why it is not published; "" if it is */
  problem: string;
}

/** DrainOptions describe a drain. The zero value has the defaults. */
export interface DrainOptions {
  /** for disabling the hosts */
  reason?: string;
  /** running guests that cannot move live stay */
  no_restart?: boolean;
  /** volumes move too, if their only copy is on the host */
  volumes?: boolean;
  /** moves that leave each host at a time; 0 is 2 */
  parallel?: number;
  /** Deadline is the duration after which cold moves do not wait for jobs. "" is "1h", and "0s" is never. */
  deadline?: string;
}

/** Drain is the last drain of a host. */
export interface Drain {
  host_id: string;
  host: string;
  /** Status is running or cancelling, and in the end complete, incomplete or cancelled. */
  status: string;
  /** why it is incomplete or cancelled */
  reason: string;
  no_restart: boolean;
  moves_volumes: boolean;
  parallel: number;
  /** zero for never */
  deadline: Time;
  started_at: Time;
  ended_at: Time;
  /** in the order of their last changes */
  instances: DrainItem[];
  /** those whose only copy was on the host */
  volumes: DrainItem[];
}

/** DrainItem is an instance or a volume in a drain. */
export interface DrainItem {
  id: string;
  name: string;
  project_id: string;
  /** pending, waiting, moving, done or stays */
  state: string;
  /** why it waits or stays */
  reason: string;
  /** that it is on */
  host: string;
  /** live or cold, after the drain has moved it */
  moved: string;
  /** why its running guest cannot move live */
  not_live: string;
  /** whose budget its cold move needs */
  job: string;
  /** at most */
  copy_gib: number;
}

/** DrainPlan has drains as they would end. */
export interface DrainPlan {
  /** of the state that was examined */
  index: number;
  complete: boolean;
  drains: Drain[];
  /** the time ran out */
  partial: boolean;
}

/** Commit holds the changes of one commit that the caller may see. */
export interface Commit {
  index: number;
  events: Event[];
}

/** Event is one change. */
export interface Event {
  /** instances, operations, volumes, hosts, networks, ... */
  table: string;
  deleted: boolean;
  /** an Instance, Operation, Host, ... */
  entity: unknown;
}

/** ExportRequest asks for the disks of an instance. */
export interface ExportRequest {
  instance_id: string;
  /** DryRun opens nothing. The answer has the status planned, and a manifest with the disks as the records have them. */
  dry_run?: boolean;
}

/** Export is an opening of an instance's disks, as of one moment. */
export interface Export {
  /** also that of its operation */
  id: string;
  instance_id: string;
  /** Status is opening, open, finished or failed. */
  status: string;
  error: string;
  /** Session is set while the export is open. Another value means that the disks are of another moment. */
  session: string;
  /** Manifest comes with Session. It is in the format of backups, without chunks, user data and TPM state. */
  manifest?: unknown;
}

/** ExportEnd ends an export. */
export interface ExportEnd {
  session: string;
}

/** GuestAgent is the state of the agent in an instance's guest. */
export interface GuestAgent {
  answers: boolean;
  /** as the guest says it; "" if it does not */
  version: string;
}

/** HostHardware is what a host offers to instances that ask for more than amounts. Sets of
 * processors have the form "0-3,8". */
export interface HostHardware {
  cells: HostCell[];
  devices: HostDevice[];
}

/** HostCell is a NUMA cell of a host. */
export interface HostCell {
  id: number;
  shared_cpus: string;
  dedicated_cpus: string;
  /** of the dedicated ones */
  free_cpus: string;
  huge_pages: HugePages[];
}

/** HugePages counts the pages of one size in a cell. */
export interface HugePages {
  size_kib: number;
  total: number;
  used: number;
}

/** HostDevice is a PCI device that a host offers. */
export interface HostDevice {
  address: string;
  vendor_id: string;
  product_id: string;
  /** -1 if unknown */
  cell: number;
  mediated_type: string;
  /** how many more instances can have it */
  free: number;
}

/** InstanceHardware is what an instance has inside its host. */
export interface InstanceHardware {
  cells: InstanceCell[];
  /** dedicated to the hypervisor's threads */
  emulator_cpus: string;
  /** 0 if none was asked for */
  page_size_kib: number;
  /** addresses */
  devices: string[];
}

/** InstanceCell is a NUMA cell of a guest. */
export interface InstanceCell {
  host_cell: number;
  vcpus: string;
  /** of the host */
  pinned_cpus: string;
  memory_mib: number;
}

/** Resources is an amount of each class. */
export interface Resources {
  vcpus: number;
  memory_mib: number;
  disk_gib: number;
}

/** CPU describes a host's processor. */
export interface CPU {
  arch: string;
  model: string;
  vendor: string;
  sockets: number;
  cores: number;
  threads: number;
  features: string[];
}

/** Host is a compute host. */
export interface Host {
  id: string;
  name: string;
  zone: string;
  /** of RPC */
  addr: string;
  agent_version: string;
  /** newest log format that its agent knows; 0 below 3 */
  format: number;
  /** of its lease */
  epoch: number;
  /** up, suspect, down */
  status: string;
  status_reason: string;
  status_at: Time;
  disabled: boolean;
  disabled_reason: string;
  forced_down: boolean;
  /** it stops guests when its lease ends */
  self_fences: boolean;
  /** nil without proof that it is off */
  fence: Fence | null;
  /** nil until a verifier was asked */
  attestation: Attestation | null;
  schedulable: boolean;
  unschedulable_why: string;
  driver: string;
  driver_healthy: boolean;
  driver_health: string;
  /** the optional ones that it declares */
  driver_methods: string[];
  failed_checks: FailedCheck[];
  hypervisor_type: string;
  hypervisor_version: number;
  hypervisor_hostname: string;
  architectures: string[];
  cpu: CPU;
  total: Resources;
  reserved: Resources;
  /** total that the scheduler can allocate; not in events */
  capacity: Resources;
  /** not in events */
  used: Resources;
  /** measured; nil if unknown */
  cpu_percent: number | null;
  /** measured; nil if unknown */
  memory_used_mib: number | null;
  instances: number;
  building: number;
  traits: string[];
  attributes: Record<string, string>;
  image_formats: string[];
  /** nil if the driver reports none; not in events */
  hardware: HostHardware | null;
  /** nil without a network agent; not in events */
  network: HostNetwork | null;
  created_at: Time;
  updated_at: Time;
  create_index: number;
  modify_index: number;
}

/** Attestation is what a verifier has said of a host since its agent has started. */
export interface Attestation {
  /** trusted, untrusted or unknown */
  verdict: string;
  reason: string;
  /** of the verdict */
  at: Time;
  expires_at: Time;
  /** why the last attempt gave no verdict */
  error: string;
}

/** FailedCheck is something that a host needs and lacks. */
export interface FailedCheck {
  name: string;
  text: string;
  /** shell commands for root on the host, one on each line */
  cure: string;
  /** instances, networks, "ports on PHYSICAL", volumes, or "" for a warning */
  blocks: string;
}

/** HostNetwork is what a host can connect instances to. */
export interface HostNetwork {
  /** of VXLAN networks */
  tunnel_address: string;
  physical_networks: string[];
  /** types of networks that the host cannot carry, with the reason */
  missing: Record<string, string>;
}

/** Fence is the proof that a host is off. */
export interface Fence {
  /** statement, forced_down, ipmi, redfish or command */
  method: string;
  /** "" if the leader fenced the host by itself */
  user_id: string;
  reason: string;
  at: Time;
}

/** BootstrapRequest describes the first administrator of a cluster. The agent chooses defaults for
 * empty fields. */
export interface BootstrapRequest {
  /** Secret is the content of the file bootstrap-secret in the data directory of the called server. */
  secret?: string;
  user_name?: string;
  project_name?: string;
  password?: string;
}

/** Administrator is the user that Bootstrap created. No later request returns the password. */
export interface Administrator {
  user_name: string;
  project_name: string;
  domain_name: string;
  password: string;
  auth_url: string;
  region: string;
}

/** PasswordReset is the request and the result of ResetPassword. */
export interface PasswordReset {
  /** Secret is the content of the file reset-secret in the data directory of the called server. It is
   * valid for one request. */
  secret?: string;
  /** "" is admin */
  user_name?: string;
  /** "" is Default */
  domain_name?: string;
  /** "" generates one */
  password?: string;
}

/** ImageCopy is an image that a region has copied from another one, or is copying. */
export interface ImageCopy {
  id: string;
  name: string;
  owner: string;
  visibility: string;
  /** Status is the image's: importing, and then active, or queued after a failure. */
  status: string;
  /** why it is queued */
  reason?: string;
}

/** ImageCopyRequest names the region that has an image. */
export interface ImageCopyRequest {
  from: string;
}

/** ImportRequest describes a machine whose disks the caller will send. A repeated request continues its import. */
export interface ImportRequest {
  /** Manifest is in the format of backups, without chunks and firmware state. */
  manifest: unknown;
  /** "" is the manifest's */
  name?: string;
  /** "" is the smallest that fits */
  flavor_id?: string;
  /** Networks has the id of a network by the network_name of ports in the manifest; "" leaves them out. */
  networks?: Record<string, string>;
  volume_type?: string;
  zone?: string;
  /** checks the request, and creates nothing */
  dry_run?: boolean;
  /** Origin is any text that stands for the source. An unfinished import continues only with the same one. */
  origin?: string;
}

/** Import is an instance that cannot start before its disks have been sent. */
export interface Import {
  /** also that of the instance; "" after a dry run */
  id: string;
  name: string;
  /** Status is planned (after a dry run), building, opening, open, paused, finished or failed. */
  status: string;
  /** why it has failed or paused */
  error: string;
  /** Session is set while the import is open. Another value means that chunks may have been lost. */
  session: string;
  /** Busy, in the answer to an ImportRequest, says that an earlier request is still at work. Two senders would mix
   * their chunks, so wait until the import has paused. */
  busy?: boolean;
  /** TakesUEFIVariables is false without UEFI, and if the flavor requires secure boot. */
  takes_uefi_variables: boolean;
  /** ExpiresAt is the time at which a paused or failed import is deleted with its volumes. */
  expires_at: Time;
  /** Plan is only in the answer to a request that creates the instance, or would. */
  plan?: ImportPlan;
}

/** ImportPlan is what an import makes of a manifest. */
export interface ImportPlan {
  /** its name */
  flavor: string;
  vcpus: number;
  memory_mib: number;
  properties: Record<string, string>;
  /** in the order of the manifest's disks */
  volumes: ImportVolume[];
  ports: ImportPort[];
  /** how the instance differs from the machine */
  notes: string[];
}

/** ImportVolume is the volume for a disk. */
export interface ImportVolume {
  name: string;
  size_gib: number;
  /** "" is the default */
  type: string;
  bus: string;
}

/** ImportPort is the port for an interface. */
export interface ImportPort {
  network_id: string;
  /** its name */
  network: string;
  /** "" is a new one */
  mac: string;
  /** those that are kept */
  addresses: string[];
}

/** ImportEnd ends a session of an import. */
export interface ImportEnd {
  session: string;
  /** UEFIVariables, for the finish, is OVMF's file of 528 KiB, compressed with gzip. */
  uefi_variables?: string;
}

/** Index is the answer to GET /, which needs no token. */
export interface Index {
  apis: API[];
  /** AWSRegion is the region of EC2 and S3, or "" if both are off. */
  aws_region?: string;
}

/** API is one of the APIs of a server. */
export interface API {
  name: string;
  path: string;
}

/** Instance is a virtual machine. In addition to the Compute API it has the current operation and
 * the reasons for which hosts were rejected when it was placed. */
export interface Instance {
  id: string;
  name: string;
  project_id: string;
  user_id: string;
  vm_state: string;
  task_state: string;
  power_state: number;
  /** why the guest changed its state by itself */
  power_reason?: string;
  fault: Fault | null;
  progress: number;
  flavor: Flavor;
  image_id: string;
  key_name: string;
  metadata: Record<string, string>;
  tags: string[];
  zone: string;
  locked: boolean;
  /** keep or stop */
  on_partition: string;
  /** like Host and HostStatus only for administrators */
  host_id?: string;
  host?: string;
  host_status?: string;
  generation: number;
  /** of the running operation */
  operation_id: string;
  operation?: Operation;
  /** only for administrators */
  hardware?: InstanceHardware;
  explanation?: Explanation;
  created_at: Time;
  updated_at: Time;
  launched_at: Time;
  deleted_at: Time;
  create_index: number;
  modify_index: number;
  /** Addresses has the fixed addresses, then the floating ones. Events leave it out, and FloatingIPs too. */
  addresses?: string[];
  floating_ips?: string[];
  /** DeviceProperties are the image properties that ChangeImageProperties can set. Lists leave them out. */
  device_properties?: Record<string, string>;
  /** HostDown says that its host is down or forced down, so that its states are only the last known ones. */
  host_down?: boolean;
  /** RootDevice is the name of its root disk, such as /dev/vda. Lists leave it out. */
  root_device?: string;
  /** Simulated is set on a host of the fake driver, where no guest runs. Lists leave it out. */
  simulated?: boolean;
  /** Job is the job whose slot has the instance. Lists leave it out. */
  job?: string;
  /** SSHTunnel says that the caller can reach the guest by /v1/instances/{id}/ssh. Lists leave it out. */
  ssh_tunnel?: boolean;
}

/** Fault is the reason for an instance's error state. */
export interface Fault {
  code: number;
  message: string;
  details?: string;
  at: Time;
}

/** Flavor is an instance's size. */
export interface Flavor {
  id: string;
  name: string;
  vcpus: number;
  memory_mib: number;
  root_gib: number;
}

/** Explanation is the result of the latest placement of an instance: how many hosts each filter
 * rejected. */
export interface Explanation {
  hosts: number;
  refused: Refusal[];
}

/** Refusal is the number of hosts that one filter rejected. */
export interface Refusal {
  filter: string;
  count: number;
  /** a host, for administrators */
  example?: string;
}

/** Inventory lists what a project or user owns, or what uses a resource. */
export interface Inventory {
  groups: ResourceGroup[];
  /** Failures has the regions that have not answered, or have refused. Groups lacks their resources. */
  failures?: RegionFailure[];
  /** External names the external services of the regions. Their resources are neither listed nor purged. */
  external?: string[];
}

/** ResourceGroup has the resources of one kind in one region. */
export interface ResourceGroup {
  region: string;
  /** instance, job, floating-ip, ... */
  kind: string;
  /** Fate says what happens to them when their owner is deleted without a purge. It is "" in a list of uses. */
  fate?: string;
  count: number;
  /** at most the first 100 */
  resources: Resource[];
}

/** Resource is an item of a ResourceGroup. */
export interface Resource {
  id: string;
  name?: string;
  project_id?: string;
  /** Reason says why a purge could not remove it. */
  reason?: string;
}

/** RegionFailure says why an Inventory lacks a region. */
export interface RegionFailure {
  region: string;
  reason: string;
}

/** Job is a set of groups of instances that the cluster keeps running, or runs to their end. Events lack
 * the fields that may be absent. */
export interface Job {
  name: string;
  project_id: string;
  /** as whom it acts */
  user_id: string;
  /** running, stopped or purged */
  goal: string;
  version: number;
  created_at: Time;
  updated_at: Time;
  /** with the built-in Identity service */
  user_name?: string;
  /** service or batch */
  type?: string;
  /** changing, available, degraded, stopped, running or idle */
  status?: string;
  /** how many are in each state, without those of finished runs */
  slots?: Record<string, number>;
  groups?: JobGroup[];
  balancers?: JobBalancer[];
  /** of its version */
  deployment?: Deployment;
  /** Run is the run that a submission has started, or else the newest one. */
  run?: Run;
  next_launch?: Time;
  /** Rollout is set if a rollout has made the last submission. */
  rollout?: RolloutMark;
  /** Warnings says which of its versions cannot be built, and why. Lists and stale reads have none. */
  warnings?: string[];
  /** KeptDisks lists the disks that the job's earlier instances have left. */
  kept_disks?: KeptDisk[];
  /** Index is the log index of the answer, after which a blocking read waits for a change. */
  index?: number;
}

/** JobGroup is a group of a job. */
export interface JobGroup {
  name: string;
  count: number;
  extra: number;
  available: number;
  /** as the file names it */
  flavor: string;
  flavor_id: string;
  image: string;
  image_id: string;
  /** DNSName stands for its slots, on the networks of the project. */
  dns_name?: string;
}

/** JobBalancer is an address and port at which a load balancer serves the instances of a group. */
export interface JobBalancer {
  name: string;
  group: string;
  /** of the load balancer */
  id: string;
  protocol: string;
  /** with the port */
  address: string;
  floating_address?: string;
  /** online, degraded, error or offline */
  status: string;
  /** how many slots get its connections */
  serving: number;
  reason?: string;
}

/** Slot is the place of one instance in a group. Of the fields that may be absent, events have only Run
 * and ExitCode. */
export interface Slot {
  name: string;
  project_id: string;
  job: string;
  run?: number;
  group: string;
  index: number;
  /** the job version that it runs or is moving to; 0 before its first */
  version: number;
  instance_id: string;
  /** State is pending, starting, available, unhealthy, changing, held, lost, blocked or stopped. In a run
   * it ends as complete or failed. */
  state: string;
  reason: string;
  exit_code?: number;
  extra?: boolean;
  /** a correction, reboot or replacement that waits its turn */
  due?: string;
  /** what users have changed through other APIs */
  drifted?: string[];
  addresses?: string[];
  floating_ips?: string[];
  /** ids by name */
  volumes?: Record<string, string>;
  /** for administrators */
  host?: string;
  /** it has a version that is not promoted yet */
  canary?: boolean;
}

/** JobVersion is a file that was submitted. */
export interface JobVersion {
  version: number;
  user_id: string;
  created_at: Time;
  /** its deployment has succeeded */
  stable: boolean;
  /** the version that a revert went back to */
  copy_of?: number;
  /** with hashes in place of user data, commands, env and files */
  spec: JobSpec;
  /** Changes are those since the version before, if the job still has it. */
  changes: JobChange[];
}

/** Deployment brings the slots of a service to a version. */
export interface Deployment {
  project_id: string;
  job: string;
  version: number;
  /** Status is running, waiting or paused, and then successful, failed or cancelled. */
  status: string;
  reason: string;
  /** the groups that wait for a promotion */
  canaries?: string[];
  /** it follows a failed one */
  reverts?: boolean;
  started_at: Time;
  ended_at?: Time;
}

/** Run is one execution of a batch job. */
export interface Run {
  project_id: string;
  job: string;
  number: number;
  version: number;
  /** running, and then complete, failed or cancelled */
  status: string;
  parameters?: Record<string, string>;
  scheduled_at?: Time;
  created_at: Time;
  ended_at?: Time;
}

/** ScaleRequest sets the number of slots of a group. Group may be "" if the job has only one. */
export interface ScaleRequest {
  group?: string;
  count: number;
}

/** RevertRequest names the version to go back to; 0 is the newest stable one before the present one. */
export interface RevertRequest {
  version?: number;
  /** CheckIndex comes from the plan of the revert. If it is set and the job has changed, the status is 409. */
  check_index?: string;
}

/** RestartRequest describes a restart of the slots of a service. */
export interface RestartRequest {
  /** a name; "" is all */
  slot?: string;
  /** new instances in place of reboots */
  replace?: boolean;
  /** NewVolumes restarts only slots whose volumes are missing, with new instances and empty volumes. */
  new_volumes?: boolean;
}

/** DeploymentOrder is what a user can tell a deployment. */
export type DeploymentOrder = string;

/** DispatchRequest describes a run of a batch job. */
export interface DispatchRequest {
  /** become metadata of its instances */
  parameters?: Record<string, string>;
  /** becomes a file in its guests */
  payload?: string;
  /** IdempotencyKey makes a repeated request return the first run, as long as the job keeps that. */
  idempotency_key?: string;
}

/** SlotLog is the output of a slot's command, or the end of its guest's console. */
export interface SlotLog {
  output: string;
  instance_id?: string;
  /** Offset is the number of bytes that the command has written up to the end of Output. A console has none. */
  offset?: number;
}

/** KeptLog is a log that outlasts its guest: that of a slot in a run, or of one whose version has failed. */
export interface KeptLog {
  slot: string;
  version: number;
  instance_id: string;
  /** bytes of output and console */
  size: number;
  created_at: Time;
}

/** JobPlan says what a submission would do. */
export interface JobPlan {
  /** makes a submission fail if the plan has changed */
  check_index: string;
  /** of the state that was planned on */
  index: number;
  /** Changed is false if the submission would do nothing. */
  changed: boolean;
  changes: JobChange[];
  groups: GroupPlan[];
  /** on the hosts and in the quotas */
  fits: boolean;
  /** the time ran out, so more may fit */
  partial: boolean;
  /** PeakInstances is the most that the project would have, and InstanceQuota its limit, or -1 if unlimited. */
  peak_instances: number;
  instance_quota: number;
  quota_error?: string;
  /** Copies has the ids of the images that must be copied into this region first. Only PlanJobWithCopies sets it. */
  copies?: string[];
}

/** JobChange is a difference between two files. A group that is added or removed has no attribute. */
export interface JobChange {
  /** "" is the job */
  group: string;
  attribute: string;
  /** "" if it was not set */
  old: string;
  new: string;
  /** none, in-place, resize, rebuild or replace */
  class: string;
  /** Diff has the changed lines of a value that Old and New show as hashes, each after "-" or "+". Readers get none. */
  diff?: string;
}

/** GroupPlan counts what would happen to the slots of a group. */
export interface GroupPlan {
  name: string;
  create: number;
  in_place: number;
  resize: number;
  rebuild: number;
  replace: number;
  remove: number;
  extra: number;
  /** Drifted counts the changed slots that only correct what users have done through other APIs. */
  drifted: number;
  unplaced: number;
  /** why they do not fit */
  reason?: string;
  /** new instances on each, for administrators */
  hosts?: Record<string, number>;
  /** Losses names what slots would lose beyond what the changes of the file say, such as a volume that a user
   * has attached. */
  losses?: string[];
  /** Gains names the balancers and their floating IPs that would be created. */
  gains?: string[];
}

/** RolloutSpec is a job file with a block multiregion, evaluated for each region. */
export interface RolloutSpec {
  name: string;
  /** regions that deploy at one time; the default is 1 */
  max_parallel?: number;
  /** stop, which is the default, or revert */
  on_failure?: string;
  regions: RegionSpec[];
}

/** RegionSpec is the job of one region. */
export interface RegionSpec {
  name: string;
  /** that of the region's JobPlan */
  check_index?: string;
  job: JobSpec;
}

/** Rollout submits a job to several regions in order. */
export interface Rollout {
  id: string;
  job: string;
  project_id: string;
  /** as whom it acts */
  user_id: string;
  /** whose leader runs it */
  region: string;
  /** Status is planning, copying, deploying or reverting, and then successful, failed or cancelled. */
  status: string;
  reason: string;
  max_parallel: number;
  on_failure: string;
  regions: RolloutRegion[];
  created_at: Time;
  updated_at: Time;
}

/** RolloutRegion says how far a rollout has come in a region. */
export interface RolloutRegion {
  name: string;
  /** Status is planning, planned, copying, ready, deploying, waiting, successful, failed, reverting or reverted. */
  status: string;
  reason: string;
  /** of the region's job after the submission, or after the revert */
  version?: number;
}

/** RolloutMark is what a job in any region knows of the rollout that has submitted it. */
export interface RolloutMark {
  id: string;
  /** that has the rollout */
  region: string;
  regions: string[];
  /** of the job after the submission */
  version: number;
  /** that the submission has started */
  run?: number;
}

/** JobSpec is a job file with its variables and functions evaluated. website/docs/job-file.md
 * describes the fields and their defaults. Durations are texts such as "15s". */
export interface JobSpec {
  name: string;
  type?: string;
  periodic?: PeriodicSpec;
  parameterized?: ParameterizedSpec;
  groups: GroupSpec[];
  source?: JobSource;
}

/** JobSource is the file that a JobSpec was made from. The cluster keeps it for members, and does not evaluate it. */
export interface JobSource {
  text?: string;
  /** as for -var, without the sensitive ones */
  variables?: Record<string, string>;
  /** the sensitive ones that do not have their default */
  omitted?: string[];
  /** Sensitive has the hexadecimal SHA-256 of each text in the spec that plans and history must hide. */
  sensitive?: string[];
}

/** PeriodicSpec starts runs of a batch job at the times of a cron expression. */
export interface PeriodicSpec {
  cron: string;
  time_zone?: string;
  overlap?: boolean;
}

/** ParameterizedSpec describes what DispatchJob may give to a run of a batch job. */
export interface ParameterizedSpec {
  required?: string[];
  defaults?: Record<string, string>;
  payload?: boolean;
}

/** GroupSpec describes equal instances. Flavors, images, networks, security groups and volume types are
 * names or ids. */
export interface GroupSpec {
  name: string;
  count?: number;
  flavor: string;
  image: string;
  key?: string;
  user_data?: string;
  on_partition?: string;
  metadata?: Record<string, string>;
  hints?: Record<string, string>;
  tags?: string[];
  config_drive?: boolean;
  /** in GiB */
  root_volume?: number;
  /** name of a backup policy */
  backup?: string;
  after?: string[];
  networks?: NetworkSpec[];
  volumes?: VolumeSpec[];
  constraints?: ConstraintSpec[];
  affinities?: AffinitySpec[];
  spreads?: SpreadSpec[];
  checks?: CheckSpec[];
  balancers?: BalancerSpec[];
  budget?: BudgetSpec;
  update?: UpdateSpec;
  repair?: RepairSpec;
  batch?: BatchSpec;
  command?: Command;
  user?: string;
  env?: Record<string, string>;
  files?: FileSpec[];
}

/** Command is a program with its arguments. In JSON it may also be a text for ShellCommand. */
export type Command = string[];

/** FileSpec is a file in each guest of a group. It has either Content or Secret. */
export interface FileSpec {
  path: string;
  content?: string;
  secret?: string;
  /** octal */
  mode?: string;
  owner?: string;
  on_change?: string;
}

/** NetworkSpec gives each slot of a group a port on a network. */
export interface NetworkSpec {
  name: string;
  security_groups?: string[];
  /** an external network */
  floating_ip?: string;
  /** by the index of the slot */
  addresses?: string[];
}

/** VolumeSpec gives each slot of a group a volume. */
export interface VolumeSpec {
  name: string;
  /** in GiB */
  size: number;
  type?: string;
}

/** ConstraintSpec limits the hosts of a group by an attribute: zone, trait or label.KEY. */
export interface ConstraintSpec {
  attribute: string;
  values?: string[];
  not?: boolean;
}

/** AffinitySpec prefers or avoids hosts by an attribute, as in ConstraintSpec. */
export interface AffinitySpec {
  attribute: string;
  values?: string[];
  weight?: number;
}

/** SpreadSpec distributes the slots of a group over the values of an attribute: host, zone or label.KEY. */
export interface SpreadSpec {
  attribute: string;
  max?: number;
}

/** BalancerSpec is a port at which a load balancer serves the available slots of a group. */
export interface BalancerSpec {
  name: string;
  port: number;
  /** the port of the slots; 0 is Port */
  to?: number;
  /** tcp, http or https */
  protocol?: string;
  /** an external network */
  floating_ip?: string;
  drain?: string;
}

/** CheckSpec is a test that a guest must pass to be available. */
export interface CheckSpec {
  name: string;
  port: number;
  path?: string;
  tls?: boolean;
  interval?: string;
  timeout?: string;
  failures?: number;
}

/** Amount is a number of slots, such as "2", or a percentage of the count, such as "25%". In JSON it may
 * also be a number. */
export type Amount = string;

/** BudgetSpec limits what updates and drains do to a group at one time. */
export interface BudgetSpec {
  max_unavailable?: Amount;
  max_surge?: Amount;
}

/** UpdateSpec says how a deployment changes a group. */
export interface UpdateSpec {
  canary?: number;
  auto_promote?: boolean;
  auto_revert?: boolean;
  min_healthy_time?: string;
  healthy_deadline?: string;
  progress_deadline?: string;
  allow?: string;
}

/** RepairSpec says what happens to a guest that fails. */
export interface RepairSpec {
  restarts?: number;
  unhealthy_after?: string;
  lost_after?: string;
  delay?: string;
  max_delay?: string;
}

/** BatchSpec says how the slots of a run are executed. */
export interface BatchSpec {
  timeout?: string;
  retries?: number;
  parallel?: number;
  require_result?: boolean;
}

/** Problem is one mistake in a request. */
export interface Problem {
  /** a JSON pointer, such as /groups/0/flavor */
  path: string;
  message: string;
}

/** JobFile is the text of a job file, with the values of its variables. */
export interface JobFile {
  text: string;
  variables?: Record<string, string>;
}

/** ParsedJob is a JobFile as the API takes it. */
export interface ParsedJob {
  name: string;
  job: JobSpec;
}

/** KeptDisk is data that the cluster has replaced and kept: the local disks of an instance, or a volume. */
export interface KeptDisk {
  /** for a volume, this is the volume's id */
  id: string;
  /** local or volume */
  kind: string;
  project_id: string;
  /** the instance that had the disks, which may be deleted; "" after a restore */
  instance_id: string;
  /** the name of that instance, of its slot in a job, or of the kept volume */
  name: string;
  job?: string;
  /** evacuation, repair, cover, adoption, replacement, stop or restore */
  cause: string;
  /** Disks are root, ephemeral0 and ephemeral1, as far as the instance had them. Without any, the host keeps only
   * the state of a TPM. After a restore, the only disk is volume. */
  disks: string[];
  /** the sum of all disks; a root disk with the size of its image counts as 0 */
  size_gib: number;
  /** Status is available, unreachable (until its host is back), restoring or deleting. */
  status: string;
  kept_at: Time;
  /** Until is when the cluster deletes the disks. Without it they stay until a user deletes them. */
  until?: Time;
  /** the host that keeps local disks; only administrators see it */
  host?: string;
}

/** KeptDiskRestoreRequest describes the volume that gets a kept disk. A kept volume takes only Name. */
export interface KeptDiskRestoreRequest {
  /** "" is the first of KeptDisk.Disks */
  disk?: string;
  /** "" is the name of the instance and of the disk */
  name?: string;
  /** "" is the default */
  volume_type?: string;
}

/** KeptDiskRestore names the volume that gets a kept disk. It has the status creating until the disk is copied. */
export interface KeptDiskRestore {
  volume_id: string;
}

/** DiskLoss says that an instance, or the slot of a job, has continued on blank disks. */
export interface DiskLoss {
  id: string;
  project_id: string;
  /** the instance that had the disks, which may be deleted */
  instance_id: string;
  /** the name of that instance, or of its slot in a job */
  name: string;
  job?: string;
  /** evacuation, repair or adoption */
  cause: string;
  lost_at: Time;
}

/** KeptState is a state that a restore has replaced. The servers keep it until it is deleted. */
export interface KeptState {
  id: string;
  saved_at: Time;
  instances: number;
  size_bytes: number;
}

/** UnknownData is data that the state does not name, as after the restore of an older state. */
export interface UnknownData {
  id: string;
  /** images, objects or volume */
  kind: string;
  /** Place is a server, an image store, or a host's volume store. */
  place: string;
  /** 1 for a volume */
  files: number;
  size_bytes: number;
}

/** JoinTokenRequest describes a new join token. */
export interface JoinTokenRequest {
  /** client (the default) or server */
  role?: string;
  /** an existing host that is to get a new key */
  host_id?: string;
  /** 0 is an hour */
  ttl_seconds?: number;
}

/** JoinToken lets machines join the cluster. */
export interface JoinToken {
  id: string;
  role: string;
  host_id: string;
  created_at: Time;
  expires_at: Time;
  /** only CreateJoinToken returns it */
  token?: string;
}

/** MetricsTarget is a host in the HTTP service discovery of Prometheus. */
export interface MetricsTarget {
  targets: string[];
  labels: Record<string, string>;
}

/** LostObject is an object of S3 whose data no server has. */
export interface LostObject {
  project_id: string;
  bucket: string;
  key: string;
  /** in bytes */
  size: number;
  /** Version is empty in a bucket without versioning. */
  version?: string;
}

/** Operation is a requested change to an instance. */
export interface Operation {
  id: string;
  instance_id: string;
  project_id: string;
  user_id: string;
  request_id: string;
  kind: string;
  /** running, undoing, succeeded, failed, cancelled */
  status: string;
  step: string;
  attempt: number;
  started_at: Time;
  deadline: Time;
  host_id: string;
  history: StepRecord[];
  vif_events: VIFEvent[];
  error: string;
  error_kind: string;
  created_at: Time;
  updated_at: Time;
  finished_at: Time;
  create_index: number;
  modify_index: number;
}

/** StepRecord is a finished attempt at a step. */
export interface StepRecord {
  step: string;
  attempt: number;
  undo: boolean;
  host_id: string;
  started_at: Time;
  finished_at: Time;
  error: string;
}

/** VIFEvent is a change of a network interface during an operation. */
export interface VIFEvent {
  port_id: string;
  /** plugged, failed, unplugged */
  event: string;
  host_id: string;
  at: Time;
  /** reason of a failure */
  error: string;
}

/** Orphan is a guest that the cluster does not know, or that is newer than its instance. */
export interface Orphan {
  instance_id: string;
  /** of the instance; "" if it is not known */
  name: string;
  host_id: string;
  host: string;
  generation: number;
  power_state: number;
  vcpus: number;
  memory_mib: number;
  removing: boolean;
  /** Unknown is set if the cluster has no instance for the guest. Its name, owner, flavor and ports are then
   * from the host's record of it, or empty without one. */
  unknown?: boolean;
  project_id?: string;
  /** its name */
  flavor?: string;
  /** Ports has the id and the MAC address of each port, as "ID=MAC", separated by commas. */
  ports?: string;
  /** Job, Slot and Version are set for the guest of a job. The version may be one that a restore has lost. */
  job?: string;
  slot?: string;
  version?: number;
  /** Kept is set for a guest that the cluster has replaced, and keeps for its owner: see KeptDisk. */
  kept?: boolean;
}

/** Adoption describes the instance for an orphan that the cluster has none for. An existing instance
 * takes only the flavor, and needs it only if the guest was resized. The defaults for a new one are in
 * the Orphan. */
export interface Adoption {
  name?: string;
  /** id or name */
  flavor?: string;
  /** "" is the guest's, or else the caller's */
  project_id?: string;
}

/** Liveness says whether the guest of an instance answers ARP or NDP on one of its ports. */
export interface Liveness {
  id: string;
  name: string;
  project_id: string;
  alive: boolean;
  /** why the guest was not asked */
  problem: string;
}

/** PlanRequest describes instances for a dry run. FlavorID is required, and so is ImageID unless they
 * boot from an existing volume. */
export interface PlanRequest {
  flavor_id: string;
  image_id?: string;
  zone?: string;
  key_name?: string;
  /** use the only network of the project */
  auto_network?: boolean;
  network_ids?: string[];
  security_groups?: string[];
  /** Count is the number of instances, at most 10,000. If it is 0, the request is for one instance, an
   * exceeded quota is an error, and the plan has no remedies. */
  count?: number;
  /** scheduler hints: strings or lists of strings */
  hints?: Record<string, unknown>;
  /** of each instance */
  volumes?: PlanVolume[];
  /** WithoutHosts names hosts that take none of the instances; for administrators. */
  without_hosts?: string[];
  /** for administrators */
  add_hosts?: AddHosts;
}

/** PlanVolume is an existing volume, or a new one with a size and an optional type. */
export interface PlanVolume {
  volume_id?: string;
  size_gib?: number;
  type?: string;
  /** the root disk; a new one gets the image, if any */
  boot?: boolean;
}

/** AddHosts describes empty hosts that are like an existing one. */
export interface AddHosts {
  /** name or id */
  like: string;
  count: number;
}

/** Plan is the result of a dry run. It reserves nothing. */
export interface Plan {
  /** all instances do */
  fits: boolean;
  /** of the first instance; for administrators */
  host: string;
  /** Explanation is that for the first instance without a host, or else for the first instance. */
  explanation: Explanation;
  /** of the state that the plan is for */
  index: number;
  count: number;
  /** how many fit */
  placed: number;
  /** QuotaAllows is how many of Count the quotas of instances, cores and memory allow. */
  quota_allows: number;
  /** Refusal says why the next instance would be refused before it needs a host, or lack a volume. */
  refusal?: string;
  /** Partial is set if the time ran out. More instances may fit, and remedies may be missing. */
  partial: boolean;
  /** Hosts, NearestMiss, Best and Remedies are for administrators.
   * those with the most instances first */
  hosts?: HostCount[];
  nearest_miss?: Miss;
  /** the five best hosts for the first instance */
  best?: HostWeight[];
  remedies?: Remedy[];
}

/** HostCount is the number of instances that a plan gives a host. */
export interface HostCount {
  host: string;
  count: number;
}

/** Miss is a host with all filters that refuse it. */
export interface Miss {
  host: string;
  filters: string[];
  /** one for each filter */
  reasons: string[];
}

/** HostWeight is the weight of a host, and the part of each weigher that counts. */
export interface HostWeight {
  host: string;
  weight: number;
  weighers: Record<string, number>;
}

/** Remedy is a change after which all instances of a plan fit. All of its parts are needed. */
export interface Remedy {
  /** new limits */
  quota?: Record<string, number>;
  enable_hosts?: string[];
  add_hosts?: AddHosts;
  migrations?: PlannedMigration[];
}

/** PlannedMigration is a live migration of a remedy. */
export interface PlannedMigration {
  instance_id: string;
  from: string;
  to: string;
}

/** Port is a port of the Network API and how its hosts have connected it. */
export interface Port {
  id: string;
  name: string;
  project_id: string;
  network_id: string;
  network: string;
  network_type: string;
  mac: string;
  addresses: string[];
  device_owner: string;
  device_id: string;
  status: string;
  bindings: PortBinding[];
  problems: PortProblem[];
}

/** PortBinding is a port on one host. A port has two during a live migration. */
export interface PortBinding {
  host_id: string;
  host: string;
  active: boolean;
  connected: boolean;
  /** the host's driver is fake */
  simulated: boolean;
  /** tap device of the instance */
  device: string;
  bridge: string;
  mtu: number;
}

/** PortProblem is a reason why a port does not work. */
export interface PortProblem {
  problem: string;
  advice: string;
}

/** CloudProblem is something that needs a person. */
export interface CloudProblem {
  /** Kind, such as "host-down", names a section of the manual's page on problems. Later releases add kinds. */
  kind: string;
  severity: string;
  /** ProjectID is "" for a problem of the cloud itself. ProjectName is also "" if the project is gone or external. */
  project_id: string;
  project_name: string;
  /** Subject is the name or id of what has the problem. With Kind and ProjectID it identifies the problem. */
  subject: string;
  what: string;
  /** Since is when it began, or if the cluster has no record of that, when the server first saw it. */
  since: Time;
  /** Next is the command line to run next. */
  next: string;
}

/** ProblemList is what is wrong with a cloud or a project. All is well if it is empty. */
export interface ProblemList {
  /** Problems has up to 100 of each kind, the critical kinds first. */
  problems: CloudProblem[];
  /** Counts has the number of all problems for each kind that has any. */
  counts: Record<string, number>;
}

/** ProviderRule drops packets of all instances, whatever their security groups allow. */
export interface ProviderRule {
  name: string;
  description?: string;
  /** egress from instances, or ingress to them */
  direction: string;
  /** name or number; "" is all */
  protocol?: string;
  /** of the destination; 0 is all */
  port_min?: number;
  /** 0 is PortMin */
  port_max?: number;
  /** prefix of the other side; "" is all of IPv4 and IPv6 */
  remote?: string;
}

/** Peer is a server in the Raft configuration. If it is unreachable, the fields about its state are empty. */
export interface Peer {
  id: string;
  name: string;
  addr: string;
  voter: boolean;
  leader: boolean;
  /** "ok", "unreachable", or why it cannot answer requests */
  health: string;
  applied_index: number;
  /** newest log format that it can apply */
  format: number;
  /** log index of its newest state check */
  check_index: number;
  /** SHA-256 of its state at that index */
  check_hash: string;
  /** name of its root key */
  root_key: string;
  /** its copies of image data: "complete", "copying" or "waiting" */
  images: string;
}

/** Rebalance is a cycle of the rebalancer. A load is the larger of a host's claimed shares of VCPUs and
 * memory, in percent. */
export interface Rebalance {
  /** of the state that a plan has examined */
  index?: number;
  /** of the server that answers: off, report or auto */
  mode: string;
  /** zero before the first cycle */
  at: Time;
  zones: RebalanceZone[];
  /** Moves has those of the cycle, after those of earlier cycles that were running then. */
  moves: RebalanceMove[];
  /** the time ran out, so moves may be missing */
  partial: boolean;
}

/** RebalanceZone is an availability zone in a cycle. */
export interface RebalanceZone {
  name: string;
  mean_load: number;
  overloaded: OverloadedHost[];
  /** why the cycle has left it alone */
  rests: string;
  /** moves in a row */
  failures: number;
  /** of those */
  last_error: string;
  /** until ResumeRebalance */
  stopped: boolean;
}

/** OverloadedHost is a host that is too far above the mean of its zone. */
export interface OverloadedHost {
  host: string;
  load: number;
  /** in a row */
  cycles: number;
  /** the rebalancer takes instances from it */
  sheds: boolean;
}

/** RebalanceMove is a migration that the rebalancer has chosen. */
export interface RebalanceMove {
  instance_id: string;
  name: string;
  from: LoadChange;
  to: LoadChange;
  /** only guests that are off move cold */
  live: boolean;
  copy_gib: number;
  reason: string;
  /** proposed, running, succeeded or failed */
  status: string;
  error: string;
}

/** LoadChange is what a move does to a host. */
export interface LoadChange {
  host: string;
  load_before: number;
  load_after: number;
}

/** Region is one cluster of a federation. A cluster that has joined no federation lists only itself. */
export interface Region {
  name: string;
  url: string;
  /** Local is set for the region that has answered. */
  local: boolean;
  authoritative: boolean;
  /** up or down */
  status: string;
  /** LagMS is 0 if the region has the newest identities, and else at least the time since it has had them. */
  lag_ms: number;
  /** CACertificates has the region's CAs in PEM. They verify its URL unless the operator has other certificates. */
  ca_certificates: string;
  /** Reason says why it is down or held, and Servers has their RPC addresses. Both are for administrators. */
  reason?: string;
  servers?: string[];
  /** Held is set while it does not follow the authoritative region, whose state went back. */
  held?: boolean;
}

/** RegionTokenRequest describes a new token for a region. */
export interface RegionTokenRequest {
  /** that is to join */
  region: string;
  /** of the authoritative region; the first token needs it */
  url?: string;
  /** 0 is an hour */
  ttl_seconds?: number;
}

/** RegionToken lets one cluster join as a region. */
export interface RegionToken {
  region: string;
  token: string;
  expires_at: Time;
}

/** RegionJoinRequest makes a cluster join. */
export interface RegionJoinRequest {
  /** the content of the file bootstrap-secret of the server */
  secret: string;
  token: string;
  /** of the joining region; the first join needs it */
  url?: string;
}

/** Promotion says which region PromoteRegion has made authoritative, and whether changes may have been lost. */
export interface Promotion {
  region: string;
  /** HandedOver is set if the former authoritative region has answered, so that no change is lost. */
  handed_over: boolean;
}

/** InstanceRow is the short form of an instance, for long lists. */
export interface InstanceRow {
  id: string;
  name: string;
  project_id: string;
  /** Instance.VMState */
  state: string;
  task: string;
  progress: number;
  /** the fixed ones, then the floating ones */
  addresses: string[];
  floating: string[];
  /** its name */
  flavor: string;
  /** its name; "" except for administrators */
  host: string;
  zone: string;
  locked: boolean;
  tags: string[];
  /** Unix seconds */
  created: number;
  /** the message for users, at most 200 bytes */
  fault: string;
  /** Instance.HostDown */
  host_down: boolean;
  /** its build has succeeded */
  launched: boolean;
}

/** HostRow is the short form of a host, for long lists. Its totals are what the scheduler can allocate. */
export interface HostRow {
  id: string;
  name: string;
  zone: string;
  /** up, suspect, down */
  status: string;
  /** Unix seconds */
  status_at: number;
  disabled: boolean;
  draining: boolean;
  schedulable: boolean;
  instances: number;
  vcpus: number;
  vcpus_claimed: number;
  memory_mib: number;
  memory_claimed_mib: number;
  disk_gib: number;
  disk_claimed_gib: number;
  /** measured; null if unknown */
  cpu_percent: number | null;
  /** measured; null if unknown */
  memory_used_mib: number | null;
}

/** ResourceRow is what the event stream has of a network, port, floating IP, router, security group, image
 * or volume snapshot. The OpenStack APIs have the rest. */
export interface ResourceRow {
  id: string;
  /** of a floating IP: its address */
  name: string;
  project_id: string;
  /** "" for a security group */
  status: string;
}

/** DrainRow is what the event stream has of a Drain. */
export interface DrainRow {
  host_id: string;
  status: string;
}

/** HistoryPoint has the cluster's gauges at one time. */
export interface HistoryPoint {
  /** Unix seconds */
  at: number;
  instances: number;
  /** instances in the state error */
  errors: number;
  /** that are running */
  operations: number;
  hosts_up: number;
  vcpus: number;
  vcpus_claimed: number;
  memory_mib: number;
  memory_claimed_mib: number;
}

/** Secret is a value of a project, which jobs write to files in their guests. */
export interface Secret {
  name: string;
  version: number;
  /** who wrote that version */
  user_id: string;
  updated_at: Time;
  /** that use it */
  jobs: string[];
  /** the jobs whose version names an older one */
  outdated: string[];
  /** only Client.Secret returns it */
  value?: string;
}

/** SecretRequest has the value of a secret, of up to 64 KiB. */
export interface SecretRequest {
  value: string;
}

/** RenewRequest names the secret whose newest version a job is to get. */
export interface RenewRequest {
  secret: string;
}

/** StateRestore is the result of a restore of the state. */
export interface StateRestore {
  /** of the restored state */
  index: number;
  /** KeptState is the id under which the servers keep the replaced state. It is "" if they could not. */
  kept_state: string;
}

/** Usage has the means over some time, for disks and networks per second. A value that was not measured is nil. */
export interface Usage {
  /** 1 is one busy processor */
  cpus_used: number | null;
  memory_used_bytes: number | null;
  disk_read_bytes: number | null;
  disk_write_bytes: number | null;
  disk_reads: number | null;
  disk_writes: number | null;
  received_bytes: number | null;
  sent_bytes: number | null;
}

/** UsageRow is the size and the last sample of an instance, a job or a host. */
export interface UsageRow extends Usage {
  id: string;
  name: string;
  project_id?: string;
  /** of an instance */
  job?: string;
  /** of an instance; only for administrators */
  host?: string;
  cpus: number;
  memory_bytes: number;
  started_at: Time;
  /** GuestsOnly is set for a host whose values are the sums over its guests. */
  guests_only?: boolean;
}

/** UsageList has instances or hosts, the busiest first. */
export interface UsageList {
  rows: UsageRow[];
  /** rows without the limit */
  total: number;
  /** why values are missing */
  warnings: string[];
}

/** UsageHistory is the usage of an instance, a job or a host over an hour, a day or a month. */
export interface UsageHistory {
  current: UsageRow;
  /** of the first point */
  start: Time;
  step_seconds: number;
  points: Usage[];
  /** why values are missing */
  warnings: string[];
}

/** Volume is a volume of the Block Storage API, and the state of its data. Events lack Type, Health,
 * Attachments, Layout, Messages and Path. */
export interface Volume {
  id: string;
  name: string;
  project_id: string;
  status: string;
  size_gib: number;
  type_id: string;
  zone: string;
  encrypted: boolean;
  /** to another store; it accepts no other work meanwhile */
  moving?: boolean;
  created_at: Time;
  updated_at: Time;
  type: string;
  /** healthy, degraded, lost or in doubt */
  health: string;
  attachments: VolumeAttachment[];
  /** for administrators */
  layout?: VolumeLayout;
  /** newest first; not in lists */
  messages?: VolumeMessage[];
  /** while it is attached; not in lists */
  path?: VolumePath;
}

/** VolumePath is the way from a guest to the data of its volume. */
export interface VolumePath {
  /** Kind is direct if the hypervisor has the files, local or remote for NBD to a copy on the same or another host,
   * shared for a store that all hosts reach, or unknown. */
  kind: string;
  /** why it is no faster one, or is changing */
  reason: string;
  /** for administrators */
  detail?: string;
}

/** VolumeAttachment says that an instance has a volume. */
export interface VolumeAttachment {
  id: string;
  instance_id: string;
  status: string;
  device: string;
  /** for administrators */
  host?: string;
}

/** VolumeLayout says where the data of a volume is. */
export interface VolumeLayout {
  store: string;
  /** name of the host through which all reads and writes go */
  engine: string;
  generation: number;
  /** that runs; "" if none does */
  job: string;
  copies: VolumeCopy[];
  /** TargetStore is the store that the volume is moving to. */
  target_store?: string;
}

/** VolumeCopy is the data of a volume on one host. */
export interface VolumeCopy {
  host_id: string;
  host: string;
  down: boolean;
  /** it lacks the writes since StaleAt, or has no data yet */
  stale: boolean;
  stale_at: Time;
  /** it is removed when the others are in sync */
  leaving: boolean;
  /** Following says that the copy is being made only to be near the guest. */
  following?: boolean;
}

/** VolumeMessage says why work on a volume has failed. */
export interface VolumeMessage {
  action: string;
  cause: string;
  /** for administrators */
  detail?: string;
  request_id: string;
  created_at: Time;
}

/** VolumeStore is a place for volumes on a host. */
export interface VolumeStore {
  host_id: string;
  host: string;
  name: string;
  zone: string;
  /** up, down, problem or disabled */
  status: string;
  /** of a problem, or for disabling it */
  reason: string;
  total_gib: number;
  free_gib: number;
  /** sum of the sizes of its volumes */
  promised_gib: number;
  volumes: number;
}

/** VPN is the OpenVPN server of a project. */
export interface VPN {
  /** State is pending or running while its instance builds or is active, invalid if a part is gone, or down. */
  state: string;
  /** the floating IP, or "" */
  address: string;
  /** UDP */
  port: number;
  server_name: string;
  instance_id: string;
  network_id: string;
  /** the prefix of their addresses */
  clients: string;
  created_at: string;
  /** why it is invalid */
  reason?: string;
}

/** VPNRequest describes a VPN. Every field has a default. */
export interface VPNRequest {
  network_id?: string;
  clients?: string;
  port?: number;
  key_name?: string;
}

/** VPNProfileRequest asks the servers for the profile of a new client. */
export interface VPNProfileRequest {
  /** of its certificate */
  name: string;
}

/** VPNProfile is the configuration of an OpenVPN client. It has a private key, of which no copy is kept. */
export interface VPNProfile {
  /** of its certificate */
  id: string;
  text: string;
}
