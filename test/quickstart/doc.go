// Package quickstart contains only a test. It is the last step of `make test`, and the only one there that
// starts programs: it does with coordd and coordctl what a newcomer tries first. It needs nothing but a shell,
// and no assertion depends on the speed of the machine.
package quickstart
