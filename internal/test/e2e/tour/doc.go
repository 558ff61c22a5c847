// Package tour runs the commands of a document as its reader would: the shell blocks of a section,
// in order, in one bash and one directory. Because no command is written a second time, the
// document cannot diverge from the program.
//
// These parts of the Markdown have a meaning:
//
//   - A block of the language sh is a step. It runs once, in the shell itself, and every command
//     must succeed.
//   - A block of the language text after it, before the next step, is the expected output. Its
//     lines must appear in the output in this order, possibly with others in between. "…" stands
//     for anything within a line, and a line "…" for any lines. Any amount of white space is equal.
//     A step with expected output must not change anything: it runs in a subshell, and is repeated
//     until the output is as expected.
//   - <!-- tour: each N=1 HERE=$A | N=2 HERE=$B --> runs the next step once for each set of
//     variables. It is for steps that the reader does on several machines.
//   - <!-- tour: yours --> says that the next step only exports variables with the reader's own
//     values. The test replaces them with its own.
//   - <!-- tour: here NAME --> is a mark. The test does something here that the document leaves to
//     another document.
//
// Blocks in other languages, or without one, are only for reading. The caller provides what the
// commands need, such as clusters and servers, and sets the timeouts.
package tour
