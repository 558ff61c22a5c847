// Package browser tests the console in a real Chromium, on the install of the demo. console.mjs has the stories.
package browser
