// Package lists has the tests and benchmarks of long lists in all APIs.
package lists
