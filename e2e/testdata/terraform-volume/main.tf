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

data "openstack_networking_network_v2" "private" {
  name      = "private"
  tenant_id = data.openstack_identity_project_v3.admin.id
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
  volume_type          = "double"
  metadata             = { role = "data" }
  enable_online_resize = true
}

resource "openstack_compute_instance_v2" "db" {
  name        = "db"
  flavor_name = "m1.tiny"

  network {
    uuid = data.openstack_networking_network_v2.private.id
  }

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
