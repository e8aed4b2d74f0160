"""The plugin reads a budget's denial."""

from vgpu_kubectl.model.objects.denials import parse_figures


def test_figures_are_read_in_either_unit() -> None:
    limit, used, requested, free = "16Gi", "7680Mi", "10Gi", "8704Mi"

    (figures,) = parse_figures(
        f"namespace lab is limited to {limit} of GPU memory; its claims have {used} (web-1 {used}), and this one requests "
        f"{requested}; delete one, or request at most {free}"
    )

    assert (figures.limit, figures.used, figures.requested, figures.free) == (16 << 30, 7680 << 20, 10 << 30, 8704 << 20)
    assert figures.claims == {"web-1": 7680 << 20}
