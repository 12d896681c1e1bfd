//! A macro for one-to-one conversions between an enum and its wire enum.

/// Generates both directions of a conversion from one list of `ModelVariant => WireVariant,` pairs.
/// Both matches are exhaustive, so a new variant of either enum does not compile until it is
/// listed.
///
/// | form | to the wire | from the wire |
/// |---|---|---|
/// | `impl Model => Wire { pairs } Unspecified => Err(error)` | `From` | `TryFrom` |
/// | `impl Model => Wire { pairs } Unspecified => value` | `From` | `From` |
/// | `fn to_wire; fn from_wire; Model => Wire { pairs } Unspecified => None` | a function | a function that returns an `Option` |
///
/// The last form is for crates that define neither enum and therefore cannot implement the traits.
/// Omit its `Unspecified => None` if the wire enum has no such variant.
#[doc(hidden)]
#[macro_export]
macro_rules! map_enum {
    (impl $model:ty => $wire:ty { $($variant:ident $(($inner:path))? => $wire_variant:ident,)+ } Unspecified => Err($error:expr)) => {
        impl From<$model> for $wire {
            fn from(value: $model) -> Self {
                type ModelEnum = $model;
                match value {
                    $(ModelEnum::$variant $(($inner))? => Self::$wire_variant,)+
                }
            }
        }

        impl TryFrom<$wire> for $model {
            type Error = $crate::convert::ConvertError;
            fn try_from(value: $wire) -> Result<Self, $crate::convert::ConvertError> {
                type WireEnum = $wire;
                match value {
                    WireEnum::Unspecified => Err($error),
                    $(WireEnum::$wire_variant => Ok(Self::$variant $(($inner))?),)+
                }
            }
        }
    };
    (impl $model:ty => $wire:ty { $($variant:ident => $wire_variant:ident,)+ } Unspecified => $default:expr) => {
        impl From<$model> for $wire {
            fn from(value: $model) -> Self {
                type ModelEnum = $model;
                match value {
                    $(ModelEnum::$variant => Self::$wire_variant,)+
                }
            }
        }

        impl From<$wire> for $model {
            fn from(value: $wire) -> Self {
                type WireEnum = $wire;
                match value {
                    WireEnum::Unspecified => $default,
                    $(WireEnum::$wire_variant => Self::$variant,)+
                }
            }
        }
    };
    (
        $(#[$to_attribute:meta])* $to_visibility:vis fn $to_wire:ident;
        $(#[$from_attribute:meta])* $from_visibility:vis fn $from_wire:ident;
        $model:ty => $wire:ty { $($variant:ident => $wire_variant:ident,)+ } $($unspecified:ident => None)?
    ) => {
        $(#[$to_attribute])*
        $to_visibility const fn $to_wire(value: $model) -> $wire {
            type ModelEnum = $model;
            type WireEnum = $wire;
            match value {
                $(ModelEnum::$variant => WireEnum::$wire_variant,)+
            }
        }

        $(#[$from_attribute])*
        $from_visibility const fn $from_wire(value: $wire) -> Option<$model> {
            type ModelEnum = $model;
            type WireEnum = $wire;
            match value {
                $(WireEnum::$unspecified => None,)?
                $(WireEnum::$wire_variant => Some(ModelEnum::$variant),)+
            }
        }
    };
}
