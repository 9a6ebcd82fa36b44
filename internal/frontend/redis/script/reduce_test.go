package script

import (
	"strings"
	"testing"
)

var reductions = []struct{ name, text, form string }{
	{"spacing", "\treturn\r\n a+-1 ..b\f", "return a + - 1 .. b"},
	{"quotes", `return 'a', "b", 'say "c"', "d's"`, `return "a" , "b" , 'say "c"' , "d's"`},
	{"spaces in a string", `return " a  b"`, `return " a  b"`},
	{"comments", "-- one\nreturn -- two\r1 --", "return 1"},
	{"long comments", "return --[[ a\n ]] 1 --[==[ ]] [[ ]=] ]==] + 2", "return 1 + 2"},
	{"almost a long comment", "return 1 --[= [ ]=] + 2", "return 1"},
	{"a comment in a string", `return "--", '--[[', 1`, `return "--" , "--[[" , 1`},
	{"a string in a comment", "return --'\n1 --'", "return 1"},
	{"a comment separates", "return a--[[]]and b - -c", "return a and b - - c"},
	{"locals", "local a, b = 1, 2 return b, a, c", "local _1 , _2 = 1 , 2 return _2 , _1 , c"},
	{"fields", "local a return a.a, a:a(), a[a], a..a", "local _1 return _1 . a , _1 : a ( ) , _1 [ _1 ] , _1 .. _1"},
	{"tables", "local a return {a = a, [a] = a; a, a == a}", "local _1 return { a = _1 , [ _1 ] = _1 ; _1 , _1 == _1 }"},
	{"assignments", "local a a, b = a, a", "local _1 _1 , b = _1 , _1"},
	{"a local that hides a global", "local redis = redis return redis", "local _1 = redis return _1"},
	{"a local that hides a local", "local a local a = a return a", "local _1 local _2 = _1 return _2"},
	{"one name twice", "local a, a return a", "local _1 , _2 return _2"},
	{"the end of a block", "do local a end return a", "do local _1 end return a"},
	{"branches", "if a then local a elseif a then local a else return a end", "if a then local _1 elseif a then local _2 else return a end"},
	{"for", "for i = i, 2 do f(i) end f(i)", "for _1 = i , 2 do f ( _1 ) end f ( i )"},
	{"for in", "for _, k in f(k) do break end", "for _1 , _2 in f ( k ) do break end"},
	{"while", "while a do local a = not #a; return; end", "while a do local _1 = not # a ; return ; end"},
	{"a local function", "local function f(a) return f(a) end f(a)", "local function _1 ( _2 ) return _1 ( _2 ) end _1 ( a )"},
	{"a function value", "local f = function() return f end", "local _1 = function ( ) return f end"},
	{"calls without parentheses", "local a = f{a} local b = (a)'x'", `local _1 = f { a } local _2 = ( _1 ) "x"`},
}

var refusals = []struct{ name, text string }{
	{"a name after a number", "if a == 1then end"},
	{"a fraction", "return 1.5"},
	{"a fraction without digits before it", "return a.5"},
	{"a long string", "return [[a]]"},
	{"a long string as argument", "return a[=[b]=]"},
	{"an escape", `return "a\" --"`},
	{"a line break in a string", "return 'a\nb'"},
	{"an open string", `return "a`},
	{"an open comment", "return 1 --[=[ ]]"},
	{"nested comments", "return 1 --[[ [[ ]]"},
	{"a call on the next line", "return f\n(1)"},
	{"a call after a long comment", "return f--[[\n]](1)"},
	{"a global that looks like a new name", "local a return _1"},
	{"variable arguments", "return function(...) return arg end"},
	{"a method", "function a:b() return self end"},
	{"repeat", "repeat local a until a"},
	{"flags", "#!lua flags=no-writes\nreturn 1"},
	{"a letter outside ASCII", "return é"},
	{"an open block", "if a then"},
	{"one end too many", "end"},
	{"too deep", "return " + strings.Repeat("(", maxDepth) + "1" + strings.Repeat(")", maxDepth)},
	{"too long", "return 1" + strings.Repeat(" ", maxReducedText)},
}

func TestReduce(t *testing.T) {
	for _, c := range reductions {
		if form, ok := reduce(c.text); !ok || form != c.form {
			t.Errorf("%s: %q, %v; want %q", c.name, form, ok, c.form)
		}
	}
	for _, c := range refusals {
		if form, ok := reduce(c.text); ok {
			t.Errorf("%s: %q, want a refusal", c.name, form)
		}
	}
}

// FuzzReduce checks that a form has the tokens of its text, apart from new names that each stand for one old
// name, and that it is its own form.
func FuzzReduce(f *testing.F) {
	for _, c := range reductions {
		f.Add(c.text)
	}
	for _, c := range refusals {
		f.Add(c.text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		form, ok := reduce(text)
		if !ok {
			return
		}
		before, _ := tokenize(text)
		after, _ := tokenize(form)
		if len(after) != len(before) {
			t.Fatalf("%q has %d tokens, but its form %q has %d", text, len(before), form, len(after))
		}
		oldNames := map[string]string{}
		for i, old := range before {
			renamed := after[i].text
			if renamed == old.text {
				continue
			}
			isField := i > 0 && (before[i-1].text == "." || before[i-1].text == ":")
			if other, seen := oldNames[renamed]; old.kind != name || isField || seen && other != old.text {
				t.Fatalf("%s in %q has become %s in %q", old.text, text, renamed, form)
			}
			oldNames[renamed] = old.text
		}
		if again, _ := reduce(form); again != form && len(form) <= maxReducedText {
			t.Fatalf("the form %q of %q has the form %q", form, text, again)
		}
	})
}
