# Every setting that there is, with values that differ from the defaults. TestFullFixture fails for one that is missing.
name      = "n1"
region    = "north"
zone      = "z1"
data_dir  = "DIR/data"
bind_addr = "10.0.0.1"
log_level = "debug"
log_json  = true

server {
  enabled                 = true
  bootstrap_expect        = 3
  encrypt                 = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="
  retry_join              = ["10.0.0.2", "s3.example.org:5748", "fd00::1"]
  retry_interval          = "7s"
  retry_max_attempts      = 5
  token_ttl               = "2h"
  reclaim_interval        = "24h"
  shelved_offload_after   = "48h"
  resize_confirm_window   = "12h"
  rescue_timeout          = "6h"
  auto_evacuate           = false
  lease_ttl               = "40s"
  heartbeat_interval      = "9s"
  max_heartbeats_per_second = 50
  dead_server_after = "1h"
  root_key_file = "/etc/kilonova/root-key"
  raft_snapshot_interval  = "3m"
  raft_snapshot_threshold = 100
  raft_trailing_logs      = 200
  raft_log_store          = "wal"
  raft_skip_entries       = ["1234-9f3a1c22"]
  raft_multiplier         = 5
  gc_percent              = 150
  memory_limit_mib        = 4096
  policy_file             = "DIR/policy.yaml"
  policy_lenient          = true

  attestation {
    url       = "https://keylime.example.org:8881/v2.1/agents/{host}"
    ca_file   = "/etc/kilonova/keylime-ca.pem"
    cert_file = "/etc/kilonova/keylime.pem"
    key_file  = "/etc/kilonova/keylime.key"
    command   = []
    interval  = "30s"
    ttl       = "2m"
    timeout   = "5s"
  }

  fence "host-1" {
    type            = "redfish"
    address         = "https://bmc-1.example.org"
    username        = "fencer"
    password        = "bmc-password"
    ca_file         = "/etc/kilonova/bmc.pem"
    tls_skip_verify = true
    timeout         = "20s"
    automatic       = true
  }

  fence "host-2" {
    type          = "ipmi"
    address       = "10.0.9.13"
    username      = "fencer"
    password_file = "DIR/s3.secret"
  }

  fence "host-3" {
    type          = "command"
    command       = ["/usr/local/bin/pdu-off", "7"]
    power_command = ["/usr/local/bin/pdu-power", "7"]
  }

  scheduler {
    restart_after_fence = true

    on_partition = "stop"
    pci_aliases  = { gpu = "vendor_id=10de,product_id=1db4,numa_policy=preferred" }

    workers      = 3
    filters      = ["ComputeFilter", "ImagePropertiesFilter"]
    weights      = { ram = 1.5, cpu = -1 }
    cpu_ratio    = 8

    metric_weights               = { "cpu.percent" = -1.5 }
    metrics_required             = false
    metric_weight_of_unavailable = -5

    memory_ratio = 1.25
    disk_ratio   = 2

    resize_to_same_host   = false
    default_schedule_zone = "east"

    custom_filters         = { Small = "request.vcpus <= 8" }
    image_property_weights = { os_distro = 2 }
    host_subset_size       = 4
    max_attempts           = 5

    isolated_hosts                             = ["vault1"]
    isolated_images                            = ["70a599e0-31e7-49b7-b260-868f441e862b"]
    restrict_isolated_hosts_to_isolated_images = false
  }

  rebalance {
    mode      = "report"
    interval  = "1m"
    threshold = 30
    hold      = 2
    max_moves = 3
    cooldown  = "1h"
  }

  api {
    max_connections             = 5000
    max_connections_per_address = 50
    max_requests_per_user       = 40
    rate_limits                 = { GET = 600, POST = 60 }
    allowed_origins             = ["https://portal.example.org"]
    xml                         = true
    trusted_proxies             = ["10.0.0.0/29", "10.0.1.1"]
  }

  audit {
    files          = false
    directory      = "/var/log/kilonova"
    max_file_mib   = 10
    max_files      = 2
    syslog         = "tcp://logs.example.org:514"
    webhook_url    = "https://audit.example.org/hook"
    webhook_secret = "audit-secret"
  }

  consoles {
    vnc_url          = "https://consoles.example.org:6080/vnc_auto.html"
    spice_url        = "https://consoles.example.org:6082/spice_auto.html"
    spice_direct_url = "https://consoles.example.org:13002/kilonova"
    serial_url       = "wss://consoles.example.org:6083/"
    mks_url          = "https://consoles.example.org:6090/"
    token_ttl        = "5m"

    built_in                  = false
    public_url                = "https://consoles.example.org"
    allowed_origins           = ["https://horizon.example.org"]
    session_ttl               = "2h"
    spice_html5_file          = "DIR/vendor.json"
    max_sessions_per_instance = 8
    max_sessions_per_project  = 50
    max_sessions_per_server   = 200
  }

  aws_region = "eu-west-1"
  legacy     = true

  max_identity_age = "24h"

  vpn {
    image  = "openvpn"
    flavor = "small"
  }

  ec2 {
    enabled = false
  }

  s3 {
    enabled         = false
    domain          = "s3.example.org"
    copies          = 2
    reserve_mib     = 4096
    verify_interval = "24h"
    max_objects     = 500000
    project_buckets = 10
    project_objects = 20000
    project_gib     = 50
  }

  ui {
    enabled     = false
    session_ttl = "4h"
    dir         = "DIR/ui"
  }

  volume {
    mode           = "cinder"
    endpoint       = "https://proxy:hunter2@cinder.example.org:8776/v3"
    auth_url       = "https://proxy:hunter2@identity.example.org/v3"
    username       = "volumes"
    password_file  = "DIR/cinder-password"
    user_domain    = "Services"
    project        = "volumes"
    project_domain = "Services"
    ca_file        = "DIR/ca.pem"
  }

  network {
    mode           = "neutron"
    mtu            = 9000
    endpoint       = "https://proxy:hunter2@neutron.example.org:9696"
    auth_url       = "https://proxy:hunter2@identity.example.org/v3"
    username       = "networks"
    password_file  = "DIR/neutron-password"
    user_domain    = "Services"
    project        = "networks"
    project_domain = "Services"
    ca_file        = "DIR/ca.pem"

    metadata_secret_file = "DIR/neutron-password"
  }

  dns {
    address = "192.0.2.7:53"
    ttl     = "5m"

    rfc2136 "bind" {
      address   = "ns.example.org:53"
      zones     = ["cloud.example.org"]
      key_name  = "kilonova"
      algorithm = "hmac-sha512"
      secret    = "aHVudGVyMg=="
    }

    rfc2136 "knot" {
      address     = "ns.example.net:53"
      zones       = ["example.net"]
      key_name    = "kilonova"
      secret_file = "DIR/tsig"
    }

    ldap "directory" {
      url           = "ldaps://ldap.example.org"
      zones         = ["cloud.example.org"]
      base_dn       = "ou=hosts,dc=example,dc=org"
      bind_dn       = "cn=kilonova,dc=example,dc=org"
      password_file = "DIR/neutron-password"
      ca_file       = "DIR/ca.pem"
      ipv6          = true
      name_servers  = ["ns1.example.org"]
      hostmaster    = "dns.example.org"
    }

    ldap "second" {
      url      = "ldap://ldap.example.net"
      zones    = ["example.net"]
      base_dn  = "dc=example,dc=net"
      bind_dn  = "cn=kilonova,dc=example,dc=net"
      password = "hunter2"
    }
  }

  image {
    mode           = "glance"
    endpoint       = "https://proxy:hunter2@glance.example.org:9292"
    auth_url       = "https://proxy:hunter2@identity.example.org/v3"
    username       = "images"
    password_file  = "DIR/glance-password"
    user_domain    = "Services"
    project        = "images"
    project_domain = "Services"
    ca_file        = "DIR/ca.pem"

    fallback_endpoints = ["https://glance2.example.org:9292"]

    image_size_total      = 10240
    image_stage_total     = 2048
    image_count_total     = 50
    image_count_uploading = 4
    copies                = 2
    verify_interval       = "24h"

    enabled_import_methods = ["web-download", "copy-image"]
    task_time_to_live      = "24h"
    default_store          = "far"
    web_download {
      allowed_schemes    = ["https"]
      disallowed_schemes = ["http"]
      allowed_hosts      = ["images.example.org"]
      disallowed_hosts   = ["bad.example.org"]
      allowed_ports      = [443, 8443]
      disallowed_ports   = [22]
      allowed_networks   = ["10.1.0.0/16"]
    }
    s3 "far" {
      description     = "another site"
      endpoint        = "https://s3.example.org"
      bucket          = "images"
      region          = "eu-1"
      access_key      = "kilonova"
      secret_key_file = "DIR/s3.secret"
      path_style      = false
      prefix          = "kilonova/"
    }
    s3 "near" {
      endpoint   = "http://10.0.0.9:7070"
      bucket     = "images"
      access_key = "kilonova"
      secret_key = "hunter2"
    }
  }

  backup {
    bandwidth_mib  = 200
    quota_gib      = 500
    default_target = "filer"
    local          = true
    target "filer" {
      dir             = "DIR/backups"
      passphrase_file = "DIR/s3.secret"
    }
    target "offsite" {
      endpoint        = "https://s3.example.org"
      bucket          = "backups"
      region          = "eu-1"
      access_key      = "kilonova"
      secret_key_file = "DIR/s3.secret"
      path_style      = false
      prefix          = "north/"
      passphrase_file = "DIR/s3.secret"
    }
    target "south" {
      endpoint        = "http://10.0.0.9:7070"
      bucket          = "backups"
      access_key      = "kilonova"
      secret_key      = "hunter2"
      passphrase_file = "DIR/s3.secret"
      read_only       = true
    }
  }

  identity {
    mode           = "keystone"
    auth_url       = "https://proxy:hunter2@keystone.example.org/v3"
    username       = "kilonova"
    password_file  = "DIR/keystone-password"
    user_domain    = "Services"
    project        = "service"
    project_domain = "Services"
    cache_time     = "1m"
    ca_file        = "DIR/ca.pem"

    lockout_failure_attempts           = 5
    lockout_duration                   = "10m"
    password_expires_days              = 90
    minimum_password_age               = 1
    unique_last_password_count         = 4
    password_regex                     = "^(?=.*[0-9])(?=.*[a-z]).{10,}$"
    password_regex_description         = "ten characters with a digit and a letter"
    disable_user_account_days_inactive = 60
    change_password_upon_first_use     = true
    max_project_tree_depth             = 7
    credential_auth_ttl                = "20m"
    max_redelegation_count             = 2
    allow_rescope_scoped_token = false
    receipt_expiration                 = "10m"
    password_hash_rounds               = 11
    password_checks_at_once            = 2
  }

  notifications {
    enabled                = false
    notify_on_state_change = "vm_and_task_state"
    usage_audit_period     = "month@15"
    volume_usage_interval  = "10m"

    webhook "audit" {
      url     = "https://user:hunter2@hooks.example.org/kilonova"
      secret  = "hunter2"
      events  = ["compute.instance.*", "volume.usage"]
      timeout = "3s"
      format  = "unversioned"
    }

    webhook "files" {
      url_file    = "DIR/webhook.url"
      secret_file = "DIR/webhook.secret"
    }

    amqp "bus" {
      url      = "amqps://nova:hunter2@mq.example.org/"
      exchange = "cloud"
      topics   = ["versioned_notifications", "second"]
      durable  = true
      events   = ["instance.*"]
      timeout  = "4s"
    }

    log "errors" {
      events = ["*.error"]
      format = "unversioned"
    }

    amqp "files" {
      format   = "unversioned"
      url_file = "DIR/amqp.url"
    }
  }
}

client {
  enabled            = true
  encrypt            = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="
  retry_join         = ["10.0.0.2:4748"]
  retry_interval     = "8s"
  retry_max_attempts = 6
  drivers            = ["fake"]
  state_dir          = "DIR/state"
  simulated_hosts    = 4
  cpu_metrics        = true

  config_drive_format     = "vfat"
  config_drive_interfaces = true

  image_rbd {
    pools     = ["images"]
    ceph_conf = "DIR/ceph.conf"
    user      = "reader"
    keyring   = "DIR/reader.keyring"
  }

  resume_guests_state_on_host_boot = false
  ceph_key_files                   = { cinder = "DIR/cinder-password" }
  cpu_dedicated_set = "4-15,^8"
  cpu_shared_set    = "1-3"
  device_spec       = ["vendor_id=10de,product_id=1db4"]
  mediated_types    = { nvidia-35 = "address=0000:84:00.0" }

  reserved {
    vcpus      = 1
    memory_mib = 768
    disk_gib   = 10
  }

  volumes {
    enabled     = false
    copies      = 2
    dir         = "DIR/volumes"
    run_dir     = "DIR/run"
    reserve_gib = 20
    min_port    = 21000
    max_port    = 21999

    rebuild_mib_per_second = 50

    ceph "fast" {
      pool         = "volumes"
      user         = "cloud"
      config_file  = "DIR/ceph.conf"
      keyring_file = "DIR/keyring"
    }

    nfs "filer" {
      dir = "DIR/filer"
    }
  }

  vencrypt {
    ca_file     = "DIR/ca.pem"
    cert_file   = "DIR/agent.pem"
    key_file    = "DIR/agent-key.pem"
    server_name = "vnc.example.org"
  }

  network {
    tunnel_address  = "192.0.2.7"
    bridge_mappings = { provider = "br0" }
    nat_address     = "198.51.100.1/24"
  }
}

vendor_data {
  file          = "DIR/vendor.json"
  targets       = ["join@https://kilonova:hunter2@vendor.example.org/"]
  timeout       = "2s"
  failure_fatal = true
}

join_token = "knjoin1.eyJhIjpbIjEwLjAuMC4xOjQ3NDciXX0"
insecure   = true

tls {
  auto                   = false # conflicts with rpc
  cert_ttl               = "48h"
  names                  = ["cloud.example.org"]
  verify_host_id         = true
  http                   = true
  rpc                    = true
  ca_file                = "DIR/ca.pem"
  cert_file              = "DIR/agent.pem"
  key_file               = "DIR/agent-key.pem"
  public_cert_file       = "DIR/agent.pem"
  public_key_file        = "DIR/agent-key.pem"
  verify_https_client    = true
  verify_server_hostname = false
}

ports {
  http = 5746
  rpc  = 5747
  serf = 5748
  wan  = 5749
}

addresses {
  http = "0.0.0.0"
  rpc  = "10.0.0.5"
  serf = "fd00::5"
}

advertise {
  http = "api.example.org"
  rpc  = "10.0.0.6:6747"
  serf = "[fd00::6]:6748"
  wan  = "198.51.100.6"
}

telemetry {
  prometheus = false
  token      = "hunter2"
  token_file = ""
}

plugin "fake" {
  config {
    latency  = "5ms"
    failures = { spawn = 2 }
    on       = [true, null, 1.5]
  }
}

plugin "acme" {
  path = "DIR/acme"
  args = ["-v"]
  config {
    password = "hunter2"
  }
}
