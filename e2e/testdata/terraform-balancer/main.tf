# Applied by TestTerraformBalancer: a load balancer with each kind of part.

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
  use_octavia = true # later versions of the provider always do
}

variable "changed" {
  default = false
}

resource "openstack_networking_network_v2" "web" {
  name = "web"
}

resource "openstack_networking_subnet_v2" "web" {
  network_id = openstack_networking_network_v2.web.id
  cidr       = "10.5.0.0/24"
}

resource "openstack_lb_loadbalancer_v2" "shop" {
  name          = var.changed ? "store" : "shop"
  vip_subnet_id = openstack_networking_subnet_v2.web.id
}

resource "openstack_lb_listener_v2" "www" {
  loadbalancer_id     = openstack_lb_loadbalancer_v2.shop.id
  protocol            = "HTTP"
  protocol_port       = 80
  insert_headers      = { X-Forwarded-For = "true" }
  allowed_cidrs       = var.changed ? ["192.0.2.0/24"] : []
  timeout_client_data = var.changed ? 1000 : 50000
}

resource "openstack_lb_pool_v2" "www" {
  listener_id = openstack_lb_listener_v2.www.id
  protocol    = "HTTP"
  lb_method   = var.changed ? "LEAST_CONNECTIONS" : "ROUND_ROBIN"
  persistence {
    type = "SOURCE_IP"
  }
}

resource "openstack_lb_member_v2" "www" {
  count         = var.changed ? 2 : 3
  pool_id       = openstack_lb_pool_v2.www.id
  address       = "10.5.0.${200 + count.index}"
  protocol_port = 8080
  weight        = var.changed ? 5 : 1
}

resource "openstack_lb_monitor_v2" "www" {
  pool_id     = openstack_lb_pool_v2.www.id
  type        = "HTTP"
  url_path    = var.changed ? "/ready" : "/health"
  delay       = 5
  timeout     = 3
  max_retries = 2
}

resource "openstack_lb_pool_v2" "spare" {
  loadbalancer_id = openstack_lb_loadbalancer_v2.shop.id
  protocol        = "TCP"
  lb_method       = "SOURCE_IP"
}

resource "openstack_lb_members_v2" "spare" {
  pool_id = openstack_lb_pool_v2.spare.id
  member {
    address       = "10.5.0.210"
    protocol_port = var.changed ? 23 : 22
  }
}
