package config

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/command/agent/config/configtest"
)

const (
	serverBase = "data_dir = \"DIR/data\"\nserver {\n  enabled = true\n  bootstrap_expect = 1\n}\n"
	clientBase = "data_dir = \"DIR/data\"\nclient {\n  enabled = true\n  drivers = [\"fake\"]\n  retry_join = " +
		"[\"a\"]\n}\n"
)

// notifying returns a server with text in its notifications block, from line 6 on.
func notifying(text string) string {
	return "data_dir = \"DIR/data\"\nserver {\n  enabled = true\n  bootstrap_expect = 1\n  notifications {\n" + text +
		"\n}\n}"
}

// refusals are configurations with all their problems, each with its line and column and the
// beginning of its text.
var refusals = []struct {
	name, text string
	want       []string
}{
	{"hardware of a client", strings.TrimSuffix(clientBase, "}\n") + "cpu_dedicated_set = \"1-2\"\n" +
		"cpu_shared_set = \"0-1\"\ndevice_spec = [\"vendor=1\"]\n}",
		[]string{"CPU 1 is also in cpu_dedicated_set", `invalid "vendor=1" in the device selector`}},
	{"what Hyper-V lacks", "data_dir = \"DIR/data\"\nplugin \"hyperv\" { path = \"/bin/sh\" }\nclient {\n" +
		"enabled = true\ndrivers = [\"hyperv\"]\nretry_join = [\"a\"]\nconfig_drive_format = \"vfat\"\nnetwork {\n" +
		"bridge_mappings = { lab = \"Bob's external switch / 2\" }\nnat_address = \"10.0.0.1/24\"\n" +
		"tunnel_address = \"10.0.0.1\"\n}\nvolumes {\nnfs \"a\" { dir = \"/a\" }\n}\n}",
		[]string{"config drives as DVDs", "is no gateway", "carries no VXLAN", "has no volume stores"}},
	{"PCI alias", strings.TrimSuffix(serverBase, "}\n") + "scheduler {\npci_aliases = { a = \"vendor_id=x\" }\n}\n}",
		[]string{"want four hexadecimal digits"}},
	{"scheduler", strings.TrimSuffix(serverBase, "}\n") + "scheduler {\ndefault_schedule_zone = \"a:b\"\n" +
		"isolated_images = [\"debian\"]\nmax_attempts = 0\n}\n}",
		[]string{"max_attempts: invalid value 0", `invalid zone "a:b"`, `invalid image "debian" (want its id`}},
	{"DNS", strings.TrimSuffix(serverBase, "}\n") + "dns {\naddress = \"ns\"\nrfc2136 \"a\" {\n" +
		"address = \"a:53\"\nkey_name = \"k\"\nzones = [\"a..b\"]\nsecret = \"?\"\n}\n}\n}",
		[]string{`invalid address "ns"`, `invalid zone "a..b"`, "invalid secret (want base64"}},
	{"SOA", strings.TrimSuffix(serverBase, "}\n") + `dns {
		ldap "a" {
			url = "ldaps://a"
			zones = ["a.org"]
			base_dn = "dc=a"
			bind_dn = "cn=a"
			password = "a"
			name_servers = ["ns.a.org", "NS.a.org."]
			hostmaster = "me@a.org"
		}
	}` + "\n}", []string{`has "NS.a.org." twice`, `invalid name "me@a.org"`}},
	{"rate limits", strings.TrimSuffix(serverBase, "}\n") + "api { rate_limits = { GET = 0, get = 1 } }\n}",
		[]string{"invalid limit GET = 0", "invalid limit get = 1"}},
	{"attestation", strings.TrimSuffix(serverBase, "}\n") +
		"attestation {\ncommand = [\"verify\"]\nurl = \"http://a/{host}\"\nttl = \"1m\"\n}\n}",
		[]string{"ttl 1m0s is too short", "invalid command", "invalid URL"}},
	{"attestation without a verifier", strings.TrimSuffix(serverBase, "}\n") + "attestation { ttl = \"9m\" }\n}",
		[]string{"has no effect without command or url"}},
	{"events of another format", strings.TrimSuffix(serverBase, "}\n") + "notifications {\nlog \"a\" {\n" +
		`events = ["instance.*", "*.end", "compute.*", "volume.usage"]` + "\nformat = \"unversioned\"\n}\n}\n}",
		[]string{`pattern "instance.*" matches no unversioned event`}},
	{"format of a sink", strings.TrimSuffix(serverBase, "}\n") +
		"notifications {\nlog \"a\" { format = \"both\" }\n}\n}", []string{`invalid format "both"`}},
	{"origins", strings.TrimSuffix(serverBase, "}\n") + "api { allowed_origins = [\"*\", \"https://a/\"] }\n}",
		[]string{`invalid origin "*"`, `invalid origin "https://a/"`}},
	{"mode of the rebalancer", strings.TrimSuffix(serverBase, "}\n") + "rebalance { mode = \"on\" }\n}",
		[]string{`invalid mode "on"`}},
	{"rebalancer and packing", strings.TrimSuffix(serverBase, "}\n") + "rebalance { mode = \"auto\" }\n" +
		"scheduler { weights = { RAMWeigher = -1 } }\n}", []string{"conflicts with a negative RAMWeigher"}},
	{"unknown key with a near miss", serverBase + `zoen = "x"`,
		[]string{
			`6,1: An argument named "zoen" is not expected here. Did you mean "zone"?` +
				knownAtTop,
		}},
	{"NAT address of a network", strings.TrimSuffix(clientBase, "}\n") + "network { nat_address = \"10.0.0.0/24\" }\n}",
		[]string{`6,11: client.network.nat_address: invalid address "10.0.0.0/24"`}},
	{"NAT and a bridge", strings.TrimSuffix(clientBase, "}\n") + "network {\nnat_address = \"10.0.0.1/24\"\n" +
		"bridge_mappings = { public = \"br0\" }\n}\n}", []string{`7,1: client.network.nat_address: conflicts`}},
	{"unknown key in a block", serverBase + "client {\n  enable = true\n}",
		[]string{
			`7,3: client: An argument named "enable" is not expected here. Did you mean "enabled"? Known here: ceph_key_files, config_drive_format, config_drive_interfaces, cpu_dedicated_set, cpu_metrics, cpu_shared_set, device_spec, drivers, enabled, encrypt, hosts, mediated_types, migration_pki_dir, resume_guests_state_on_host_boot, retry_interval, retry_join, retry_max_attempts, simulated_hosts, state_dir, image_rbd { }, network { }, reserved { }, vencrypt { }, volumes { }.`,
		}},
	{"unknown block", serverBase + "clinet { }",
		[]string{
			`6,1: Blocks of type "clinet" are not expected here. Did you mean "client"?` +
				knownAtTop,
		}},
	{"block as attribute", serverBase + "client = { enabled = true }",
		[]string{
			`6,1: An argument named "client" is not expected here. Did you mean to define a block of type "client"?` +
				knownAtTop,
		}},
	{"wrong types", serverBase + "log_json = \"maybe\"\nports {\n  http = \"x\"\n  rpc = 1.5\n}",
		[]string{
			`6,13: log_json: a bool is required`,
			`8,11: ports.http: a number is required`,
			`9,9: ports.rpc: value must be a whole number, between -9223372036854775808 and 9223372036854775807`,
		}},
	{"list instead of a string", serverBase + `zone = ["a"]`, []string{
		`6,8: zone: string required, but have tuple`,
	}},
	{"variables and functions", serverBase + "zone = env.ZONE\nname = upper(\"a\")",
		[]string{
			`7,8: name: Functions may not be called here.`,
			`6,8: zone: Variables may not be used here.`,
		}},
	{"two blocks of one kind", serverBase + "server { }", []string{
		`6,1: server: duplicate block; the first one is at DIR/a.hcl:2,1`,
	}},
	{"two plugins of one name", serverBase + "plugin \"a\" { path = \"/x\" }\nplugin \"a\" { }",
		[]string{
			`7,1: plugin "a": duplicate block; the first one is at DIR/a.hcl:6,1`,
			`6,14: plugin "a".path: /x: no such file or directory`,
		}},
	{"plugin without a label", serverBase + "plugin { }",
		[]string{
			`6,8: All plugin blocks must have 1 labels (name).`,
		}},
	{"syntax", "server {", []string{
		`1,8: There is no closing brace for this block before the end of the file. This may be caused by incorrect brace nesting elsewhere in this file.`,
	}},
	{"nothing enabled", `data_dir = "DIR/data"`, []string{
		`neither server nor client is enabled`,
	}},
	{"wrong type of enabled", "data_dir = \"DIR/data\"\nserver {\n  enabled = \"yes\"\n}", []string{
		`3,14: server.enabled: a bool is required`,
	}},
	{"no data_dir", "server {\n enabled = true\n bootstrap_expect = 1\n}", []string{
		`configuration: data_dir: missing (want an absolute path, for example /var/lib/kilonova)`,
	}},
	{"relative data_dir", `data_dir = "data"` + "\n" + strings.SplitN(serverBase, "\n", 2)[1],
		[]string{
			`1,1: data_dir: invalid path "data" (want an absolute path)`,
		}},
	{"data_dir is a file", `data_dir = "DIR/a.hcl"` + "\n" + strings.SplitN(serverBase, "\n", 2)[1],
		[]string{
			`1,1: data_dir: DIR/a.hcl is not writable: not a directory (want a directory that user 0 may write to)`,
		}},
	{"even bootstrap_expect", "data_dir = \"DIR/data\"\nserver {\n  enabled = true\n  bootstrap_expect = 2\n  " +
		"retry_join = [\"a\"]\n}", []string{
		`4,3: server.bootstrap_expect: invalid number 2`,
	}},
	{"negative bootstrap_expect", "data_dir = \"DIR/data\"\nserver {\n  enabled = true\n  bootstrap_expect = -1\n}",
		[]string{
			`4,3: server.bootstrap_expect: invalid number -1`,
		}},
	{
		"three servers without addresses", "data_dir = \"DIR/data\"\nserver {\n  enabled = true\n  " +
			"bootstrap_expect = 3\n}", []string{
			`2,1: server.retry_join: missing with bootstrap_expect = 3`,
		}},
	{"server that cannot be part of a cluster", "data_dir = \"DIR/data\"\nserver { enabled = true }",
		[]string{
			`2,1: server.bootstrap_expect: missing, and server.retry_join too (want -join with a token`,
		}},
	{"client without a server", "data_dir = \"DIR/data\"\nclient {\n  enabled = true\n  drivers = [\"fake\"]\n}",
		[]string{
			`2,1: client.retry_join: missing (want -join with a token`,
		}},
	{"negative shelved_offload_after", "data_dir = \"DIR/data\"\nserver {\n  enabled = true\n  bootstrap_expect = " +
		"1\n  shelved_offload_after = \"-1h\"\n}",
		[]string{
			`5,3: server.shelved_offload_after: invalid duration "-1h" (want a duration, for example "1h", or "never")`,
		}},
	{"console origins", serverConsoles("public_url = \"https://c/path\"\n    allowed_origins = [\"*\"]"), []string{
		`6,5: server.consoles.public_url: invalid URL "https://c/path"`,
		`7,5: server.consoles.allowed_origins: invalid URL "*"`}},
	{"console URLs", serverConsoles("vnc_url = \"consoles:6080\"\n    serial_url = \"http://c/\"\n    mks_url = " +
		"\"https:///x\"\n    spice_url = \"http://c/#a\"\n    token_ttl = \"0s\""), []string{
		`10,5: server.consoles.token_ttl: invalid value 0s (want 1s or more)`,
		`8,5: server.consoles.mks_url: invalid URL "https:///x"`,
		`6,5: server.consoles.vnc_url: invalid URL "consoles:6080"`,
		`9,5: server.consoles.spice_url: invalid URL "http://c/#a"`,
		`7,5: server.consoles.serial_url: invalid URL "http://c/"`,
	}},
	{"image limits", "data_dir = \"DIR/data\"\nserver {\n  enabled = true\n  bootstrap_expect = 1\n  image {\n    " +
		"image_size_total = -2\n    image_count_total = 0\n    image_count_uploading = -1\n  }\n}",
		[]string{
			`6,5: server.image.image_size_total: invalid value -2 (want -1 or more)`,
		}},
	{"imports and stores", "data_dir = \"DIR/data\"\nserver {\n  enabled = true\n  bootstrap_expect = 1\n  image " +
		"{\n    enabled_import_methods = [\"glance-upload\"]\n    task_time_to_live = \"1s\"\n    default_store " +
		"= \"none\"\n" +
		"    web_download {\n      allowed_schemes = [\"ftp\"]\n      allowed_hosts = [\"0x7f.1\"]\n      " +
		"disallowed_ports = [0]\n      allowed_networks = [\"10.1.2.3/8\"]\n    }\n" +
		"    s3 \"servers\" {\n      endpoint = \"s3.example.org\"\n      secret_key = \"hunter2\"\n    }\n  }\n}",
		[]string{
			`7,5: server.image.task_time_to_live: invalid value 1s (want 1m or more)`,
			`6,5: server.image.enabled_import_methods: unknown or duplicate method "glance-upload"`,
			`10,7: server.image.web_download.allowed_schemes: invalid scheme "ftp" (want http or https)`,
			`11,7: server.image.web_download.allowed_hosts: invalid host "0x7f.1"`,
			`12,7: server.image.web_download.disallowed_ports: invalid port 0 (want 1 to 65535)`,
			`13,7: server.image.web_download.allowed_networks: invalid network "10.1.2.3/8"`,
			`15,5: server.image.s3 "servers": reserved name: it is that of the servers' own store`,
			`15,5: server.image.s3 "servers": missing keys`,
			`16,7: server.image.s3 "servers".endpoint: `,
			`15,5: server.image.s3 "servers".bucket: missing (want the name of an existing bucket)`,
			`8,5: server.image.default_store: unknown store "none" (want one of servers, servers)`,
		}},
	{"identity", "data_dir = \"DIR/data\"\nserver {\n  enabled = true\n  bootstrap_expect = 1\n  identity {\n    " +
		"lockout_failure_attempts = -1\n    lockout_duration = \"x\"\n    password_regex = \"(?=a\"\n    " +
		"password_hash_rounds = 31\n    max_project_tree_depth = 0\n    password_expires_days = 7\n    " +
		"minimum_password_age = 7\n    disable_user_account_days_inactive = 40000\n  }\n}",
		[]string{
			`7,5: server.identity.lockout_duration: invalid duration "x"`,
			`6,5: server.identity.lockout_failure_attempts: invalid value -1 (want 0 or more)`,
			`13,5: server.identity.disable_user_account_days_inactive: invalid value 40000 (want 0 to 36500)`,
			`10,5: server.identity.max_project_tree_depth: invalid value 0 (want 1 or more)`,
			`9,5: server.identity.password_hash_rounds: invalid value 31 (want 4 to 16)`,
			`8,5: server.identity.password_regex: invalid regular expression "(?=a": missing closing parenthesis`,
			`12,5: server.identity.minimum_password_age: invalid number 7`,
		}},
	{"encrypt no base64", serverBase + "client {\n encrypt = \"***\"\n enabled = true\n}",
		[]string{
			"7,2: client.encrypt: invalid key (want 32 bytes in base64, as `kilonova operator gossip keygen` prints)",
		}},
	{"encrypt too short", serverBase + "client {\n encrypt = \"YWJj\"\n enabled = true\n}",
		[]string{
			"7,2: client.encrypt: invalid key (want 32 bytes in base64, as `kilonova operator gossip keygen` prints)",
		}},
	{"two gossip keys", "data_dir = \"DIR/data\"\nserver {\n enabled = true\n bootstrap_expect = 1\n encrypt = " +
		"\"AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=\"\n}\n" +
		"client {\n enabled = true\n encrypt = \"BAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=\"\n}",
		[]string{
			`9,2: client.encrypt: differs from server.encrypt (want the same key in both, or only one of them)`,
		}},
	{"retry_join", "data_dir = \"DIR/data\"\nclient {\n enabled = true\n retry_join = [\"a:99999\", \"http://x\", " +
		"\"\", \"a b\"]\n}",
		[]string{
			`4,2: client.retry_join: invalid address "a:99999" (want HOST or HOST:PORT of another agent's Serf)`,
			`4,2: client.retry_join: invalid address "http://x" (want HOST or HOST:PORT of another agent's Serf)`,
			`4,2: client.retry_join: invalid address "" (want HOST or HOST:PORT of another agent's Serf)`,
			`4,2: client.retry_join: invalid address "a b" (want HOST or HOST:PORT of another agent's Serf)`,
		}},
	{"tls without files", serverBase + "tls {\n rpc = true\n}",
		[]string{
			"6,1: tls.ca_file: missing (TLS requires it; `kilonova tls ca create` and `kilonova tls cert create` " +
				"make the files)",
			"6,1: tls.cert_file: missing (TLS requires it; `kilonova tls ca create` and `kilonova tls cert create` " +
				"make the files)",
			"6,1: tls.key_file: missing (TLS requires it; `kilonova tls ca create` and `kilonova tls cert create` " +
				"make the files)",
		}},
	{"tls files missing", serverBase + "tls {\n http = true\n cert_file = \"DIR/no.pem\"\n key_file = \"no.pem\"\n}",
		[]string{
			`8,2: tls.cert_file: DIR/no.pem: no such file or directory`,
			`9,2: tls.key_file: invalid path "no.pem" (want an absolute path)`,
		}},
	{"tls files that do not fit", serverBase + "tls {\n rpc = true\n ca_file = \"DIR/acme\"\n cert_file = " +
		"\"DIR/ca.pem\"\n key_file = \"DIR/agent-key.pem\"\n}",
		[]string{
			`9,2: tls.cert_file: DIR/ca.pem and DIR/agent-key.pem: tls: private key does not match public key`,
			`8,2: tls.ca_file: DIR/acme: no certificate found (want CA certificates in PEM)`,
		}},
	{"public certificate without a key", serverBase + `tls { public_cert_file = "DIR/agent.pem" }`,
		[]string{"incomplete certificate"}},
	{"public certificate with another key", serverBase + "tls {\n public_cert_file = \"DIR/ca.pem\"\n" +
		"public_key_file = \"DIR/agent-key.pem\"\n}", []string{"private key does not match"}},
	{"public certificate without HTTPS", serverBase + "tls {\n http = false\n public_cert_file = \"DIR/agent.pem\"\n" +
		"public_key_file = \"DIR/agent-key.pem\"\n}", []string{"has no effect without tls.http"}},
	{"damaged join token without a role", "data_dir = \"DIR/data\"\njoin_token = \"x\"", []string{
		`2,1: join_token: invalid join token (want the whole line that ` + "`kilonova join-token create` prints)",
	}},
	{"damaged join token", serverBase + `join_token = "knjoin1.e30"`, []string{
		`6,1: join_token: invalid join token (want the whole line that ` + "`kilonova join-token create` prints)",
		`6,1: join_token: conflicts with bootstrap_expect = 1, which starts a new cluster (want one of them)`,
	}},
	{"verification without tls",
		serverBase + "tls {\n verify_https_client = true\n verify_server_hostname = true\n auto = false\n}",
		[]string{
			`8,2: tls.verify_server_hostname: has no effect without tls.rpc = true`,
			`7,2: tls.verify_https_client: has no effect without tls.http = true`,
		}},
	{"notifications of a server", notifying("notify_on_state_change = \"all\"\nwebhook \"a.b\" {\nurl = " +
		"\"ftp://user:hunter2@x\"\nevents = [\"[\"]\ntimeout = \"1ms\"\n}\n" +
		"webhook \"b\" {\nsecret_file = \"DIR/none\"\n}\namqp \"c\" {\nurl = \"http://user:hunter2@x\"\nurl_file = " +
		"\"x\"\n}\namqp \"d e\" {\nurl_file = \"x\"\n}"),
		[]string{
			`10,1: server.notifications.webhook "a_b".timeout: invalid value 1ms (want 100ms or more)`,
			`6,1: server.notifications.notify_on_state_change: invalid value "all"`,
			`8,1: server.notifications.webhook "a_b".url: `,
			`9,1: server.notifications.webhook "a_b".events: invalid pattern "["`,
			`12,1: server.notifications.webhook "b": missing URL`,
			`13,1: server.notifications.webhook "b".secret_file: DIR/none: no such file or directory`,
			`17,1: server.notifications.amqp "c".url_file: conflicts with url (want only one of them)`,
			`16,1: server.notifications.amqp "c".url: `,
			`19,1: server.notifications.amqp "d e": invalid name "d e"`,
			`20,1: server.notifications.amqp "d e".url_file: invalid path "x" (want an absolute path)`,
		}},
	{"usage audit", notifying(`usage_audit_period = "month@31"`),
		[]string{
			`6,1: server.notifications.usage_audit_period: `,
		}},
	{"two webhooks of one name", notifying(
		"webhook \"a\" { url = \"http://x\" }\nwebhook \"a\" { url = \"http://x\" }"),
		[]string{
			`7,1: server.notifications.webhook "a": duplicate block; the first one is at DIR/a.hcl:6,1`,
		}},
	{"equal ports", serverBase + "ports {\n http = 4747\n}",
		[]string{
			`6,1: ports.rpc: port 4747 is also ports.http (want three different ports)`,
		}},
	{"ports out of range", serverBase + "ports {\n http = 0\n rpc = 65536\n serf = -1\n}",
		[]string{
			`7,2: ports.http: invalid port 0 (want 1 to 65535)`,
			`8,2: ports.rpc: invalid port 65536 (want 1 to 65535)`,
			`9,2: ports.serf: invalid port -1 (want 1 to 65535)`,
		}},
	{"addresses", serverBase + "bind_addr = \"localhost\"\naddresses {\n http = \"[::1]\"\n}\nadvertise {\n rpc = " +
		"\"0.0.0.0\"\n serf = \"x:y\"\n}",
		[]string{
			`6,1: bind_addr: invalid IP address "localhost" (want one of this machine, 0.0.0.0 or ::)`,
			`8,2: addresses.http: invalid IP address "[::1]" (want one of this machine, 0.0.0.0 or ::)`,
			`11,2: advertise.rpc: invalid address "0.0.0.0" (want HOST or HOST:PORT that others reach this agent at)`,
			`12,2: advertise.serf: invalid address "x:y" (want HOST or HOST:PORT that others reach this agent at)`,
		}},
	{"durations", "data_dir = \"DIR/data\"\nserver {\n enabled = true\n bootstrap_expect = 1\n token_ttl = \"10\"\n}",
		[]string{
			`5,2: server.token_ttl: invalid duration "10" (want a number with the unit ms, s, m or h, ` +
				`for example "90s" or "5m")`,
		}},
	{"relative policy file", "data_dir = \"DIR/data\"\nserver {\n enabled = true\n bootstrap_expect = 1\n " +
		"policy_file = \"policy.yaml\"\n}",
		[]string{
			`5,2: server.policy_file: invalid path "policy.yaml" (want an absolute path)`,
		}},
	{"no policy file", "data_dir = \"DIR/data\"\nserver {\n enabled = true\n bootstrap_expect = 1\n policy_file = " +
		"\"/no/policy.yaml\"\n}", []string{
		`5,2: server.policy_file: policy file: open /no/policy.yaml: no such file or directory`,
	}},
	{"regions", "data_dir = \"DIR/data\"\nadvertise {\n wan = \"west.example\"\n}\nserver {\n enabled = true\n " +
		"bootstrap_expect = 1\n max_identity_age = \"1s\"\n}",
		[]string{
			`3,2: advertise.wan: invalid IP address "west.example"`,
			`8,2: server.max_identity_age: invalid duration 1s (want at least 5s`,
		}},
	{"short durations", "data_dir = \"DIR/data\"\nserver {\n enabled = true\n bootstrap_expect = 1\n token_ttl = " +
		"\"1s\"\n lease_ttl = \"4s\"\n heartbeat_interval = \"3s\"\n}",
		[]string{
			`5,2: server.token_ttl: invalid value 1s (want 1m or more)`,
			`7,2: server.heartbeat_interval: invalid interval 3s`,
		}},
	{"numbers", "data_dir = \"DIR/data\"\nserver {\n enabled = true\n bootstrap_expect = 1\n raft_multiplier = " +
		"11\n raft_trailing_logs = 0\n scheduler {\n  workers = 0\n  cpu_ratio = 0\n  filters = [\"A\", \"A\"]\n }\n}",
		[]string{
			`6,2: server.raft_trailing_logs: invalid value 0 (want 1 or more)`,
			`5,2: server.raft_multiplier: invalid value 11 (want 1 to 10)`,
			`8,3: server.scheduler.workers: invalid value 0 (want 1 or more)`,
			`10,3: server.scheduler.filters: duplicate filter "A"`,
			`9,3: server.scheduler.cpu_ratio: invalid ratio 0 (want a number above 0, for example 4.0)`,
		}},
	{"log store", "data_dir = \"DIR/data\"\nserver {\n enabled = true\n bootstrap_expect = 1\n " +
		"raft_log_store = \"x\"\n}", []string{`5,2: server.raft_log_store: invalid store "x"`}},
	{"client numbers", clientBase + "log_level = \"loud\"\n" + `name = "a/b"`,
		[]string{
			`8,1: name: invalid name "a/b"`,
			`7,1: log_level: invalid level "loud" (want trace, debug, info, warn, error or off)`,
		}},
	{"reserved", "data_dir = \"DIR/data\"\nclient {\n enabled = true\n retry_join = [\"a\"]\n state_dir = \"x\"\n " +
		"reserved {\n  vcpus = -1\n }\n}", []string{
		`7,3: client.reserved.vcpus: invalid value -1 (want 0 or more)`,
		`5,2: client.state_dir: invalid path "x" (want an absolute path)`,
	}},
	{"simulated hosts of libvirt", "data_dir = \"DIR/data\"\nclient {\n enabled = true\n retry_join = [\"a\"]\n " +
		"simulated_hosts = 2\n}", []string{
		`5,2: client.simulated_hosts: only the fake driver simulates hosts (want drivers = ["fake"])`,
	}},
	{"hosts of libvirt", "data_dir = \"DIR/data\"\nclient {\n enabled = true\n retry_join = [\"a\"]\n " +
		"hosts = [\"m\", \"M\"]\n cpu_metrics = true\n}", []string{
		`5,2: client.hosts: invalid name "M" (want letters, digits, dots, dashes and underscores, and each name once)`,
		`5,2: client.hosts: the built-in drivers control only this machine (want another driver, for example redfish)`,
		`5,2: client.hosts: conflicts with nat_address, tunnel_address and cpu_metrics (want them on other agents)`,
	}},
	{"unknown driver", "data_dir = \"DIR/data\"\nclient {\n enabled = true\n retry_join = [\"a\"]\n drivers = " +
		"[\"xen\", \"fake\", \"fake\"]\n}",
		[]string{
			`5,2: client.drivers: invalid number of drivers 3`,
			`5,2: client.drivers: unknown driver "xen"`,
		}},
	{"no driver", "data_dir = \"DIR/data\"\nclient {\n enabled = true\n retry_join = [\"a\"]\n drivers = []\n}",
		[]string{
			`5,2: client.drivers: invalid number of drivers 0`,
		}},
	{"two drivers", "data_dir = \"DIR/data\"\nclient {\n enabled = true\n retry_join = [\"a\"]\n drivers = " +
		"[\"libvirt\", \"fake\"]\n}",
		[]string{
			`5,2: client.drivers: invalid number of drivers 2`,
		}},
	{"plugins", serverBase + "plugin \"xen\" { }\nplugin \"acme\" { path = \"DIR\" }\nplugin \"fake\" { args = " +
		"[\"x\"] }\nplugin \"b\" { path = \"b\" }",
		[]string{
			`6,1: plugin "xen": unknown driver without a path`,
			`7,17: plugin "acme".path: DIR is not a regular file (want the driver's program)`,
			`8,17: plugin "fake".args: a built-in driver takes no arguments (its settings belong in config { })`,
			`9,14: plugin "b".path: invalid path "b" (want an absolute path)`,
		}},
	{"blocks in a plugin's config", serverBase + "plugin \"fake\" {\n config {\n  a { }\n  b = nope\n }\n}",
		[]string{
			`8,3: plugin "fake".config: Blocks are not allowed here.`,
			`9,7: plugin "fake".config.b: Variables may not be used here.`,
		}},
}

func TestProblemsHaveTheirPosition(t *testing.T) {
	t.Parallel()
	for _, c := range refusals {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			dir := configtest.FixtureDir(t)
			conf, problems := load(t, "-config", configtest.WriteFile(t, dir, "a.hcl", c.text))
			require.Nil(t, conf)
			got := strings.ReplaceAll(problems.Error(), dir, "DIR")
			for _, want := range c.want {
				if placed.MatchString(want) {
					want = "DIR/a.hcl:" + want
				}
				require.Contains(t, got, want)
			}
			require.NotContains(t, got, "hunter2")
			require.Len(t, problems, len(wantedLines(got, c.want)), "unexpected problems in:\n%s", got)
		})
	}
}

var placed = regexp.MustCompile(`^[0-9]+,[0-9]+: `)

// wantedLines returns the lines that some expectation is in.
func wantedLines(text string, want []string) (lines []string) {
	for line := range strings.SplitSeq(text, "\n") {
		for _, w := range want {
			if strings.Contains(line, w) {
				lines = append(lines, line)
				break
			}
		}
	}
	return lines
}

func TestProblemsInJSON(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	_, problems := load(t, "-config", configtest.WriteFile(t, dir, "a.json", "{\"server\": {\n\"enabld\": "+
		"true},\n\"ports\": {\"http\": \"x\"}}"))
	require.Contains(t, problems.Error(), `a.json:2,1: server: No argument or block type is named "enabld"`)
	require.Contains(t, problems.Error(), "a.json:3,19: ports.http: a number is required")
}

func TestProblemsWithFlags(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		args []string
		want string
	}{
		{[]string{"-hosts", "2"}, "-hosts: needs -dev"},
		{[]string{"-dev", "-hosts", "-2"}, "-hosts: invalid number -2"},
		{[]string{"-dev", "-hosts", "2", "-driver", "libvirt"}, "-hosts: only the fake driver"},
		{[]string{"-dev", "-driver", "hyperv"}, "-driver: invalid driver \"hyperv\""},
		{[]string{"-dev", "-data-dir", "x"}, "-data-dir: data_dir: invalid path \"x\""},
		{[]string{"-dev", "-driver", "fake", "-rpc-addr", "127.0.0.1:4746"},
			"-rpc-addr: ports.rpc: port 4746 is also ports.http"},
		{[]string{"-dev", "-driver", "fake", "-rpc-addr", "localhost:1"},
			"-rpc-addr: addresses.rpc: invalid IP address \"localhost\""},
		{[]string{"-config", "nowhere"}, "nowhere: no such file or directory"},
	} {
		conf, problems := load(t, c.args...)
		require.Nil(t, conf)
		require.Contains(t, problems.Error(), c.want)
		if c.args[0] == "-dev" {
			require.NotContains(t, problems.Error(), "data_dir: missing")
		}
	}
	for _, args := range [][]string{{"-http-addr", "4746"}, {"-http-addr", ":80"}, {"-bootstrap-expect", "x"},
		{"-server=x"}, {"-hosts", "x"}} {
		set, _ := NewFlagSet()
		set.SetOutput(nowhere{})
		require.Error(t, set.Parse(args), fmt.Sprint(args))
	}
}

type nowhere struct{}

func (nowhere) Write(p []byte) (int, error) { return len(p), nil }

func TestEmptyDirectory(t *testing.T) {
	t.Parallel()
	_, problems := load(t, "-config", t.TempDir())
	require.Contains(t, problems.Error(), "directory without *.hcl or *.json files")
}

func TestNoWayToChooseAnAddress(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	set, flags := NewFlagSet()
	require.NoError(t, set.Parse([]string{"-config", configtest.WriteFile(t, dir, "a.hcl", serverBase)}))
	flags.machine, flags.Getenv = machine(), nil
	own := flags.machine.interfaces
	flags.machine.interfaces = func() ([]net.Addr, error) {
		one, err := own()
		return append(one, one...), err
	}
	_, err := Load(*flags)
	require.ErrorContains(t, err, "advertise.rpc: missing, and this machine has no default route and 2 addresses")
	flags.machine.interfaces = func() ([]net.Addr, error) { return nil, os.ErrPermission }
	_, err = Load(*flags)
	require.ErrorContains(t, err, "permission denied")
	require.ErrorContains(t, err, `bind_addr = "127.0.0.1"`)
}

// FuzzConfig checks that every text either loads or has problems with a position in it.
func FuzzConfig(f *testing.F) {
	text, err := os.ReadFile(filepath.Join("testdata", "full.hcl"))
	require.NoError(f, err)
	f.Add(text, false)
	f.Add([]byte(`{"server": {"enabled": true}, "plugin": {"a": {"config": {"b": [1, null]}}}}`), true)
	for _, c := range refusals {
		f.Add([]byte(c.text), false)
	}
	f.Fuzz(func(t *testing.T, text []byte, asJSON bool) {
		name := "a.hcl"
		if asJSON {
			name = "a.json"
		}
		l := newLoader()
		l.parse(name, text)
		for _, p := range l.problems {
			require.True(t, strings.HasPrefix(p.Where, name+":"), "no position: %s", p)
			require.NotEmpty(t, p.What)
		}
		if l.broken {
			require.NotEmpty(t, l.problems)
			return
		}
		l.parse(name, text) // a second file with the same settings
		l.problems = nil
		// The fuzzer must not choose files and directories.
		l.config.DataDir, l.config.Client, l.config.TLS = "", Client{}, TLS{}
		l.config.Server.Enabled, l.config.Plugins = false, nil
		l.resolve(*machine())
		require.NotEmpty(t, l.problems, "without data_dir it must be rejected")
	})
}

func serverConsoles(settings string) string {
	return "data_dir = \"DIR/data\"\nserver {\n  enabled = true\n  bootstrap_expect = 1\n  consoles {\n    " +
		settings + "\n  }\n}"
}

// knownAtTop ends the messages about unknown names outside of any block.
const knownAtTop = " Known here: bind_addr, data_dir, insecure, join_token, log_json, log_level, name, region, zone, " +
	"addresses { }, advertise { }, client { }, plugin { }, ports { }, server { }, " +
	"telemetry { }, tls { }, vendor_data { }."
