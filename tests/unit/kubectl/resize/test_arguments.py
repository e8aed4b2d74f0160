"""The command lines of resize, attach and detach."""

import pytest

from vgpu_kubectl.parser import cluster_parser


@pytest.mark.parametrize(
    ("words", "name", "value"),
    [
        ("resize pod/notebook", "pod", "notebook"),
        ("resize --dry-run notebook", "dry_run", "client"),
        ("resize notebook --dry-run=none", "dry_run", None),
        ("resize notebook --memory 1.5Gi", "memory", 1536 << 20),
        ("resize notebook --memory 1G", "memory", 954 << 20),
        ("detach notebook --gpu 0", "gpu", 0),
    ],
)
def test_valid_value_is_parsed(words: str, name: str, value: object) -> None:
    assert getattr(cluster_parser().parse_args(words.split()), name) == value


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("resize team/notebook", "such as deployment/NAME; use -n for a namespace"),
        ("resize deployment/a,b", "is not a valid name of a Deployment"),
        ("detach deployment/web", "use NAME or pod/NAME, and -n for another namespace"),
        ("resize a,b=c", "argument pod"),
        ("resize notebook -n ../x", "argument -n"),
        ("resize notebook --memory 24", "24Gi"),
        ("resize notebook --memory 24GB", "argument --memory"),
        ("resize notebook --memory +8Gi", "is relative; specify the total"),
        ("resize notebook --cores 0", "use an integer from 1 to 100"),
        ("resize notebook --cores 101", "argument --cores"),
        ("attach notebook --memory 8Gi", "required: --cores"),
        ("detach notebook --gpu 1||true", "is not a valid GPU"),
    ],
)
def test_invalid_value_is_a_usage_error(words: str, message: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit, match="2"):
        cluster_parser().parse_args(words.split())

    assert message in capsys.readouterr().err.splitlines()[-1]
