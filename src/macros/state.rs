//! Expands `#[derive(State)]`.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};
use syn::ext::IdentExt;
use syn::spanned::Spanned;
use syn::{Error, Field, ItemStruct, Result};

use crate::attributes::{TextAndKeys, entities, place, stored_name, take};

pub(crate) fn expand(mut item: ItemStruct) -> Result<TokenStream> {
    if !item.generics.params.is_empty() {
        return Err(Error::new_spanned(&item.generics, "an object cannot be generic"));
    }
    let declarations: Vec<TokenStream> = item.fields.iter_mut().map(declaration).collect::<Result<_>>()?;
    let arms = item.fields.iter().enumerate().map(|(index, field)| {
        let name = &field.ident;
        let value = quote!(&mut self.#name);
        let written = &field.ty;
        quote_spanned!(written.span()=> #index => ::fogfun::objects::generated::slot::<#written>(#value),)
    });
    let own = &item.ident;
    Ok(quote! {
        impl ::fogfun::objects::State for #own {
            fn fields() -> ::std::vec::Vec<::fogfun::objects::generated::Field> {
                ::std::vec![#(#declarations),*]
            }

            fn slot(&mut self, index: usize) -> &mut dyn ::fogfun::objects::generated::Slot {
                match index {
                    #(#arms)*
                    _ => ::core::unreachable!("the struct has no such field"),
                }
            }
        }
    })
}

fn declaration(field: &mut Field) -> Result<TokenStream> {
    let Some(ident) = &field.ident else {
        return Err(Error::new_spanned(&field, "a stored field needs a name"));
    };
    let name = ident.unraw().to_string();
    let state = stored_name(&mut field.attrs, ident)?;
    let place = place(ident);
    let topic = match take(&mut field.attrs, "publish").first() {
        Some(attribute) => {
            let TextAndKeys { text, keys } = attribute.parse_args()?;
            quote!(::core::option::Option::Some((#text, #keys)))
        }
        None => quote!(::core::option::Option::None),
    };
    let entities = entities(&mut field.attrs)?;
    Ok(quote! {
        ::fogfun::objects::generated::Field {
            name: #name,
            state: #state,
            place: #place,
            topic: #topic,
            entities: #entities,
        }
    })
}
