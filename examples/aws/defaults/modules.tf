# Makes the calls of the modules vpc, with NAT, and ec2-instance of terraform-aws-modules.

resource "aws_vpc" "shop" {
  cidr_block           = "10.4.0.0/16"
  enable_dns_hostnames = true
  tags                 = { Name = "shop" }
}

resource "aws_default_security_group" "shop" {
  vpc_id = aws_vpc.shop.id
  tags   = { Name = "unused" }
}

resource "aws_default_route_table" "shop" {
  default_route_table_id = aws_vpc.shop.default_route_table_id
  tags                   = { Name = "unused" }
}

locals {
  everywhere = { 100 = { v4 = "0.0.0.0/0", v6 = null }, 101 = { v4 = null, v6 = "::/0" } }
}

resource "aws_default_network_acl" "shop" {
  default_network_acl_id = aws_vpc.shop.default_network_acl_id
  tags                   = { Name = "open" }
  dynamic "ingress" {
    for_each = local.everywhere
    content {
      rule_no         = ingress.key
      cidr_block      = ingress.value.v4
      ipv6_cidr_block = ingress.value.v6
      action          = "allow"
      protocol        = "-1"
      from_port       = 0
      to_port         = 0
    }
  }
  dynamic "egress" {
    for_each = local.everywhere
    content {
      rule_no         = egress.key
      cidr_block      = egress.value.v4
      ipv6_cidr_block = egress.value.v6
      action          = "allow"
      protocol        = "-1"
      from_port       = 0
      to_port         = 0
    }
  }
  lifecycle { ignore_changes = [subnet_ids] }
}

# The first subnet is public, the second private.
resource "aws_subnet" "shop" {
  count                = 2
  vpc_id               = aws_vpc.shop.id
  cidr_block           = "10.4.${count.index}.0/24"
  availability_zone_id = "nova"
}

resource "aws_route_table" "shop" {
  count  = 2
  vpc_id = aws_vpc.shop.id
}

resource "aws_route_table_association" "shop" {
  count          = 2
  subnet_id      = aws_subnet.shop[count.index].id
  route_table_id = aws_route_table.shop[count.index].id
}

resource "aws_internet_gateway" "shop" { vpc_id = aws_vpc.shop.id }

resource "aws_eip" "nat" {
  domain     = "vpc"
  depends_on = [aws_internet_gateway.shop]
}

resource "aws_nat_gateway" "shop" {
  allocation_id = aws_eip.nat.id
  subnet_id     = aws_subnet.shop[0].id
}

resource "aws_route" "out" {
  count                  = 2
  route_table_id         = aws_route_table.shop[count.index].id
  destination_cidr_block = "0.0.0.0/0"
  gateway_id             = [aws_internet_gateway.shop.id, null][count.index]
  nat_gateway_id         = [null, aws_nat_gateway.shop.id][count.index]
}

data "aws_ssm_parameter" "image" {
  name = "/aws/service/ami-amazon-linux-latest/al2023-ami-kernel-default-x86_64"
}

data "aws_subnet" "private" { id = aws_subnet.shop[1].id }

resource "aws_security_group" "till" {
  name_prefix = "till-"
  vpc_id      = data.aws_subnet.private.vpc_id
}

resource "aws_vpc_security_group_egress_rule" "till" {
  for_each          = local.everywhere
  security_group_id = aws_security_group.till.id
  ip_protocol       = "-1"
  cidr_ipv4         = each.value.v4
  cidr_ipv6         = each.value.v6
  tags              = { Name = each.key }
}

resource "aws_instance" "till" {
  ami                    = nonsensitive(data.aws_ssm_parameter.image.value)
  instance_type          = "t3.micro"
  monitoring             = true
  subnet_id              = data.aws_subnet.private.id
  vpc_security_group_ids = [aws_security_group.till.id]
  tags                   = { Name = "till" }
  volume_tags            = { Name = "till" }
  credit_specification {}
  enclave_options {}
  metadata_options {
    http_endpoint               = "enabled"
    http_tokens                 = "required"
    http_put_response_hop_limit = 1
  }
}
