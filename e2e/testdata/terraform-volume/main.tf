# Applied by TestTerraformVolumes: an instance that boots from a volume and has two more.

terraform {
  required_providers {
    openstack = {
      source = "terraform-provider-openstack/openstack"
    }
  }
}

variable "auth_url" {}
variable "password" {}

provider "openstack" {
  auth_url    = var.auth_url
  user_name   = "admin"
  password    = var.password
  tenant_name = "admin"
  domain_name = "Default"
  region      = "RegionOne"
}

variable "size" {
  default = 1
}

data "openstack_images_image_v2" "guest" {
  name = "kilonova-guest"
}

data "openstack_identity_project_v3" "admin" {
  name = "admin"
}

resource "openstack_blockstorage_volume_type_v3" "double" {
  name        = "double"
  is_public   = false
  extra_specs = { "kilonova:copies" = "2" }
}

resource "openstack_blockstorage_volume_type_access_v3" "admin" {
  volume_type_id = openstack_blockstorage_volume_type_v3.double.id
  project_id     = data.openstack_identity_project_v3.admin.id
}

resource "openstack_blockstorage_qos_v3" "slow" {
  name     = "slow"
  consumer = "front-end"
  specs    = { total_iops_sec = "500" }
}

resource "openstack_blockstorage_qos_association_v3" "slow" {
  qos_id         = openstack_blockstorage_qos_v3.slow.id
  volume_type_id = openstack_blockstorage_volume_type_v3.double.id
}

resource "openstack_blockstorage_quotaset_v3" "admin" {
  project_id           = data.openstack_identity_project_v3.admin.id
  volumes              = 7
  snapshots            = 7
  gigabytes            = 70
  per_volume_gigabytes = 10
}

data "openstack_blockstorage_snapshot_v3" "seed" {
  name = "seed"
}

resource "openstack_blockstorage_volume_v3" "data" {
  count                = 2
  name                 = "data-${count.index}"
  size                 = var.size
  snapshot_id          = data.openstack_blockstorage_snapshot_v3.seed.id
  volume_type          = openstack_blockstorage_volume_type_v3.double.name
  metadata             = { role = "data" }
  enable_online_resize = true
  depends_on           = [openstack_blockstorage_volume_type_access_v3.admin]
}

resource "openstack_compute_instance_v2" "db" {
  name         = "db"
  flavor_name  = "m1.tiny"
  network_mode = "none"

  block_device {
    uuid                  = data.openstack_images_image_v2.guest.id
    source_type           = "image"
    destination_type      = "volume"
    volume_size           = 2
    boot_index            = 0
    delete_on_termination = true
  }
}

resource "openstack_compute_volume_attach_v2" "data" {
  count       = 2
  instance_id = openstack_compute_instance_v2.db.id
  volume_id   = openstack_blockstorage_volume_v3.data[count.index].id
}
