//! Typed access to header parameters and to the values of events.

use history::{EventRef, Header, ValueRef};

/// The strings in a header parameter that is a list; empty if it is not set.
pub fn param_names<'h>(header: &'h Header, param: &str) -> Vec<&'h str> {
    let list = header.params.get(param).and_then(|list| list.as_array());
    let items = list.into_iter().flatten();
    items.filter_map(|item| item.as_str()).collect()
}

pub fn bool_field(event: EventRef<'_>, name: &str) -> Option<bool> {
    event.value().get(name)?.as_bool()
}

/// The items of a list; empty if the value is missing or is not a list.
pub fn list_items(value: Option<ValueRef<'_>>) -> impl Iterator<Item = ValueRef<'_>> {
    value.and_then(ValueRef::as_list).into_iter().flatten()
}
