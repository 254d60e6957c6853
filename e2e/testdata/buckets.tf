# These resources make the calls of the module s3-bucket of terraform-aws-modules: with its defaults, with all
# settings turned off, and with versioning, ownership, encryption and a lifecycle.

terraform {
  required_providers {
    aws = { source = "hashicorp/aws" }
  }
}

provider "aws" {
  s3_use_path_style           = true
  skip_credentials_validation = true
  skip_requesting_account_id  = true
}

data "aws_caller_identity" "me" {}
data "aws_canonical_user_id" "me" {}

resource "aws_s3_bucket" "all" {
  for_each            = toset(["defaults", "off", "full"])
  bucket              = each.key
  force_destroy       = each.key == "full"
  object_lock_enabled = false
}

resource "aws_s3_bucket_public_access_block" "all" {
  for_each                = aws_s3_bucket.all
  bucket                  = each.value.id
  block_public_acls       = true
  block_public_policy     = true
  ignore_public_acls      = true
  restrict_public_buckets = true
}

resource "aws_s3_bucket_versioning" "some" {
  for_each = { off = "Suspended", full = "Enabled" }
  bucket   = aws_s3_bucket.all[each.key].id
  versioning_configuration { status = each.value }
}

resource "aws_s3_bucket_ownership_controls" "some" {
  for_each = { off = "BucketOwnerEnforced", full = "ObjectWriter" }
  bucket   = aws_s3_bucket.all[each.key].id
  rule { object_ownership = each.value }
}

resource "aws_s3_bucket_request_payment_configuration" "off" {
  bucket = aws_s3_bucket.all["off"].id
  payer  = "BucketOwner"
}

resource "aws_s3_bucket_accelerate_configuration" "off" {
  bucket = aws_s3_bucket.all["off"].id
  status = "Suspended"
}

resource "aws_s3_bucket_acl" "full" {
  bucket = aws_s3_bucket_ownership_controls.some["full"].bucket
  acl    = "private"
}

resource "aws_s3_bucket_server_side_encryption_configuration" "full" {
  bucket = aws_s3_bucket.all["full"].id
  rule {
    apply_server_side_encryption_by_default { sse_algorithm = "AES256" }
  }
}

resource "aws_s3_bucket_lifecycle_configuration" "full" {
  bucket = aws_s3_bucket_versioning.some["full"].bucket
  rule {
    id     = "history"
    status = "Enabled"
    filter {}
    expiration { expired_object_delete_marker = true }
    abort_incomplete_multipart_upload { days_after_initiation = 2 }
    noncurrent_version_expiration {
      noncurrent_days           = 30
      newer_noncurrent_versions = 3
    }
  }
  rule {
    id     = "logs"
    status = "Enabled"
    filter { prefix = "logs/" }
    expiration { days = 7 }
    noncurrent_version_expiration { noncurrent_days = 1 }
  }
}
