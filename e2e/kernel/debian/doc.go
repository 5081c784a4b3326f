// Package debian has the tests that need a kernel with modules. They change how the kernel loads modules, so they
// run only in a new guest: see test.sh.
package debian
