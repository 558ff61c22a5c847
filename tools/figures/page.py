"""A page of docs/explanation whose figures are measured."""

import datetime
import os
import pathlib
import re
import subprocess

ROOT = pathlib.Path(__file__).resolve().parents[2]


class Page:
    """One run of a target of make, for the named page. The output of each part is kept in .cache/bench, under the target's name."""

    def __init__(self, name, target=None):
        self.name, self.target = name, target or name
        self.raw = ROOT / ".cache/bench" / self.target

    def begin(self):
        """Notes the date, the commit and the machine."""
        self.raw.mkdir(parents=True, exist_ok=True)
        commit = subprocess.check_output(["git", "rev-parse", "--short", "HEAD"], cwd=ROOT, text=True).strip()
        processor = re.search(r"model name\s*: (.*)", pathlib.Path("/proc/cpuinfo").read_text())
        machine = f"{os.cpu_count()} virtual processors" + (f" ({processor[1]})" if processor else "")
        (self.raw / "run.txt").write_text(f"Measured on {datetime.date.today()} at commit {commit}, on {machine}.")

    def record(self, part, *command):
        """Runs a command and keeps its output. It exits if the command fails."""
        print(f"{self.target}: {part}", flush=True)
        with open(self.raw / f"{part}.txt", "w") as out:
            if subprocess.run(command, cwd=ROOT, stdout=out, stderr=subprocess.STDOUT).returncode:
                raise SystemExit(f"{self.target}: {part} failed; see {out.name}")

    def output(self, part):
        return (self.raw / f"{part}.txt").read_text()

    def write(self, *paragraphs):
        """Replaces the target's part of the page."""
        path = ROOT / f"docs/explanation/{self.name}.md"
        begin, end = f"<!-- make {self.target} writes from here -->", "<!-- to here -->"
        before, rest = path.read_text().split(begin)
        path.write_text(before + "\n\n".join([begin, self.output("run"), *paragraphs, end]) + rest.split(end, 1)[1])


def plot(title, unit, bars):
    """Returns a bar chart in Mermaid. bars has the values by label."""
    labels = ", ".join(f'"{label}"' for label in bars)
    values = ", ".join(f"{value:.1f}" for value in bars.values())
    return f"""```mermaid
xychart-beta horizontal
    title "{title}"
    x-axis [{labels}]
    y-axis "{unit}" 0 --> {1.1 * max(bars.values()):.0f}
    bar [{values}]
```"""
