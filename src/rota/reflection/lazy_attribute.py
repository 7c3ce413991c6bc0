"""An attribute that is created on first use, so that its class need not be imported before then."""

from functools import cached_property
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    lazy_attribute = cached_property
else:

    class lazy_attribute(cached_property):
        """A `cached_property` that gives all threads the same value, without a lock that a fork could inherit."""

        def __get__(self, instance, owner=None):
            return self if instance is None else vars(instance).setdefault(self.attrname, self.func(instance))
