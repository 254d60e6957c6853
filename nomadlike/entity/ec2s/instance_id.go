package ec2s

import "fmt"

// InstanceID returns EC2's id of the instance with a small number.
func InstanceID(num int64) string { return fmt.Sprintf("i-%08x", num) }
