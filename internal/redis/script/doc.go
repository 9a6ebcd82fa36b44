// Package script knows the Lua scripts by which Redis clients take, extend, read and free locks. It runs
// no Lua: a table says for each script which [keyop.Op] it is, and what it answers.
package script
