"""Deprecated: the logic behind released names of `why` and `ui`. Pure.

It compares sizes, and evaluates no selectors. The commands use `Placement` and `evaluate_pending` of `why`, and never load this
package: a released name imports it when it is first used.
"""
