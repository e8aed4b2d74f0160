"""An explanation as values. Only `output.prose` turns one into text, and adds the user's flags to its commands. Pure.

Each clause gets a line of its own. One that is a `str` only words facts. It may mention a command, but only a `Step` has one that
is ready to paste. So no text from a pod or an Event is ever printed as a command.
"""

from dataclasses import dataclass, replace
from enum import Enum
from string.templatelib import Template
from typing import NoReturn

from vgpu_kube.pods.container_rules import ASK_FOR_PRIVILEGES
from vgpu_kubectl.markup import markup
from vgpu_state.objects import messages


@dataclass(frozen=True, slots=True)
class It:
    """A clause about the explained pod, such as `It("is healthy")`. In the verdict on a workload, the printer names that pod."""

    predicate: str

    def __str__(self) -> str:
        return "it " + self.predicate


@dataclass(frozen=True, slots=True)
class Step:
    """A clause, followed by the commands that do what it says. They lack the flags that select the cluster."""

    text: str
    commands: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Because:
    """A clause with its justification, which a long output gives only once."""

    text: str
    justification: str


@dataclass(frozen=True, slots=True)
class Quote:
    """What Kubernetes reports. It is printed on one line."""

    text: str


@dataclass(frozen=True, slots=True)
class ComponentChange:
    """To add or remove a kustomize component. `helm_value` does the same for the chart."""

    name: str
    is_added: bool
    helm_value: str

    def __str__(self) -> str:
        return f"{'add' if self.is_added else 'remove'} components/{self.name} (Helm: {self.helm_value})"


class InstallationChange(Enum):
    """The other changes of the installation, each with the words that hold for any installation."""

    REINSTALL = markup("apply the manifests of the release again, or run `helm upgrade` with the installed version")
    ALLOW_PRIVILEGES = ASK_FOR_PRIVILEGES

    def __str__(self) -> str:
        return self.value


@dataclass(frozen=True, slots=True)
class Remedy:
    """A clause that advises a change of the installation, between `text` and `rest`. `installed.remedies` can adapt it."""

    change: ComponentChange | InstallationChange
    text: str = ""
    rest: str = ""

    def __str__(self) -> str:
        return markup(t"{self.text}{self.change}{self.rest}")


type Clause = str | It | Step | Because | Quote | Remedy
type Part = Clause | Explanation


@dataclass(frozen=True, slots=True, init=False)
class Explanation:
    """A sequence of clauses. It takes over those of a part that is an explanation, and omits empty parts."""

    clauses: tuple[Clause, ...]

    def __init__(self, *parts: Part) -> None:
        nested = (part.clauses if isinstance(part, Explanation) else (part,) for part in parts if part)
        object.__setattr__(self, "clauses", tuple(clause for clauses in nested for clause in clauses))

    def __bool__(self) -> bool:
        return bool(self.clauses)

    def __format__(self, _spec: str) -> NoReturn:
        raise TypeError("an f-string would lose the clauses; pass the explanation as a part of another, or use `after`")

    def after(self, words: str | It) -> Explanation:
        """Returns the explanation with these words, such as "otherwise ", at the start of its first clause."""
        first, *others = self.clauses or ("",)
        if isinstance(first, Quote):
            return Explanation(str(words).rstrip(), self)
        if not isinstance(first, str | It):
            return Explanation(replace(first, text=markup(t"{words}{first.text}")), *others)
        return Explanation(
            It(markup(t"{words.predicate}{first}")) if isinstance(words, It) else markup(t"{words}{first}"), *others
        )

    def before(self, words: str) -> Explanation:
        """Returns the explanation with these words, such as ": docs/use/why.md", at the end of its last clause."""
        *others, last = self.clauses or ("",)
        match last:
            case str():
                return Explanation(*others, last + words)
            case It(predicate):
                return Explanation(*others, It(predicate + words))
            case Remedy():
                return Explanation(*others, replace(last, rest=last.rest + words))
            case _:
                raise TypeError(f"no words can follow a {type(last).__name__}; pass them as another clause")


REINSTALL = Explanation(Remedy(InstallationChange.REINSTALL))


def add_component(name: str) -> Explanation:
    return Explanation(Remedy(ComponentChange(name, is_added=True, helm_value=f"components.{name}=true")))


def remove_component(name: str) -> Explanation:
    return Explanation(Remedy(ComponentChange(name, is_added=False, helm_value=f"components.{name}=false")))


def from_message(message: str) -> Explanation:
    """Returns a message of the code that we share with the services, with its code, links and remedies as values."""
    return Explanation(*map(_from_clause, messages.Message(message).clauses))


def _from_clause(clause: messages.Clause) -> Part:
    if isinstance(clause, messages.AddComponent):
        return add_component(clause.name).after(clause.lead)
    return markup(clause) if isinstance(clause, Template) else clause
