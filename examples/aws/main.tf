# A VPC with a public and a private subnet, an instance in each, and a bucket. The state is in the bucket
# "state", which must exist. Endpoint and keys come from `kilonova aws credentials -env`.

terraform {
  required_providers {
    aws = { source = "hashicorp/aws" }
  }
  backend "s3" {
    bucket         = "state"
    key            = "example.tfstate"
    use_path_style = true
    use_lockfile   = true
  }
}

provider "aws" {
  s3_use_path_style = true
  # With an account id, the provider reads the tags of buckets at ACCOUNT.HOST, which needs wildcard DNS.
  skip_credentials_validation = true
  skip_requesting_account_id  = true
  default_tags {
    tags = { stack = "example" }
  }
}

variable "image" { type = string }
variable "public_key" { type = string }
variable "instance_type" { default = "m1.tiny" }

data "aws_availability_zones" "all" { state = "available" }

data "aws_ami" "image" {
  filter {
    name   = "name"
    values = [var.image]
  }
}

resource "aws_vpc" "main" {
  cidr_block = "10.0.0.0/16"
  tags       = { Name = "main" }
}

resource "aws_internet_gateway" "main" { vpc_id = aws_vpc.main.id }

resource "aws_subnet" "in" {
  for_each          = { public = "10.0.1.0/24", private = "10.0.2.0/24" }
  vpc_id            = aws_vpc.main.id
  cidr_block        = each.value
  availability_zone = data.aws_availability_zones.all.names[0]
  tags              = { Name = each.key }
}

resource "aws_eip" "nat" { domain = "vpc" }

resource "aws_nat_gateway" "main" {
  allocation_id = aws_eip.nat.id
  subnet_id     = aws_subnet.in["public"].id
  depends_on    = [aws_internet_gateway.main]
}

resource "aws_route_table" "public" {
  vpc_id = aws_vpc.main.id
  route {
    cidr_block = "0.0.0.0/0"
    gateway_id = aws_internet_gateway.main.id
  }
}

resource "aws_route_table" "private" {
  vpc_id = aws_vpc.main.id
  route {
    cidr_block     = "0.0.0.0/0"
    nat_gateway_id = aws_nat_gateway.main.id
  }
}

resource "aws_route_table_association" "of" {
  for_each       = { public = aws_route_table.public.id, private = aws_route_table.private.id }
  subnet_id      = aws_subnet.in[each.key].id
  route_table_id = each.value
}

resource "aws_security_group" "web" {
  name   = "web"
  vpc_id = aws_vpc.main.id
  ingress {
    protocol    = "tcp"
    from_port   = 22
    to_port     = 22
    cidr_blocks = ["0.0.0.0/0"]
  }
  egress {
    protocol    = "-1"
    from_port   = 0
    to_port     = 0
    cidr_blocks = ["0.0.0.0/0"]
  }
}

resource "aws_security_group" "db" {
  name   = "db"
  vpc_id = aws_vpc.main.id
}

resource "aws_vpc_security_group_ingress_rule" "from_web" {
  security_group_id            = aws_security_group.db.id
  referenced_security_group_id = aws_security_group.web.id
  ip_protocol                  = "-1"
}

resource "aws_key_pair" "mine" {
  key_name   = "example"
  public_key = var.public_key
}

resource "aws_instance" "of" {
  for_each = {
    web = { subnet = "public", group = aws_security_group.web.id }
    db  = { subnet = "private", group = aws_security_group.db.id }
  }
  ami                    = data.aws_ami.image.id
  instance_type          = var.instance_type
  key_name               = aws_key_pair.mine.key_name
  subnet_id              = aws_subnet.in[each.value.subnet].id
  vpc_security_group_ids = [each.value.group]
  tags                   = { Name = each.key }
  metadata_options { http_tokens = "required" }
}

resource "aws_eip" "web" {
  domain     = "vpc"
  instance   = aws_instance.of["web"].id
  depends_on = [aws_route_table_association.of]
}

resource "aws_ebs_volume" "data" {
  availability_zone = aws_instance.of["db"].availability_zone
  size              = 1
}

resource "aws_volume_attachment" "data" {
  device_name = "/dev/sdf"
  instance_id = aws_instance.of["db"].id
  volume_id   = aws_ebs_volume.data.id
}

resource "aws_s3_bucket" "assets" {
  bucket        = "assets"
  force_destroy = true
}

resource "aws_s3_bucket_public_access_block" "assets" {
  bucket                  = aws_s3_bucket.assets.id
  block_public_acls       = true
  block_public_policy     = true
  ignore_public_acls      = true
  restrict_public_buckets = true
}

resource "aws_s3_object" "page" {
  bucket  = aws_s3_bucket.assets.id
  key     = "index.html"
  content = "hello"
}

output "address" { value = aws_eip.web.public_ip }
